//! Mappings.

use super::{Call, Reply, fail};
use crate::object::ObjectKind;

impl Call<'_> {
    pub(super) fn map(
        &mut self,
        wanted: u64,
        len: u64,
        protection: i32,
        flags: i32,
        descriptor: u64,
        offset: u64,
    ) -> Reply {
        if flags & libc::MAP_HUGETLB != 0 {
            return fail(libc::ENOMEM);
        }
        let is_anonymous = flags & libc::MAP_ANONYMOUS != 0;
        let source = if is_anonymous { None } else { Some(self.object(descriptor)?) };
        let kernel = &mut *self.kernel;
        let space = &mut kernel.processes[self.process.0].image.as_mut().expect("it runs").space;
        let address = match source {
            _ if flags & libc::MAP_FIXED != 0 => wanted,
            Some(_) => space.reserve_for_file(len),
            None => space.reserve(len),
        };
        match source.map(|id| &kernel.objects[id].kind) {
            Some(ObjectKind::RealFile { file, .. }) => {
                space.map(address, len, protection, Some(file), offset);
                if protection & libc::PROT_EXEC != 0 {
                    space.prefer_huge_pages(address, len);
                }
            }
            None | Some(ObjectKind::Null) => space.map_zeros(address, len, protection),
            Some(_) => panic!("a mapping of a simulated file has no model"),
        }
        Ok(address)
    }

    pub(super) fn unmap(&mut self, address: u64, len: u64) -> Reply {
        self.image().space.unmap(address, len);
        Ok(0)
    }

    pub(super) fn protect(&mut self, address: u64, len: u64, protection: i32) -> Reply {
        if self.image().space.protect(address, len, protection) {
            Ok(0)
        } else {
            fail(libc::ENOMEM)
        }
    }

    /// Other advice has no certain effect, and so gets none.
    pub(super) fn advise(&mut self, address: u64, len: u64, advice: i32) -> Reply {
        match advice {
            ..0 => return fail(libc::EINVAL),
            libc::MADV_DONTNEED => self.image().space.discard(address, len),
            _ => {}
        }
        Ok(0)
    }
}
