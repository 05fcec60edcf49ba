//! The table of descriptors, and the calls that take any kind of them.

use std::os::unix::fs::FileExt as _;

use super::{Call, Reply, Stop, fail};
use crate::object::{Errno, ObjectId, ObjectKind};
use crate::process::OutputStream;

impl Call<'_> {
    pub(super) fn object(&mut self, descriptor: u64) -> Result<ObjectId, Errno> {
        let found = self.image().descriptors.get(descriptor as u32 as usize).copied();
        found.flatten().ok_or(Errno(libc::EBADF))
    }

    /// Opens an object, and returns its descriptor.
    pub(super) fn add(&mut self, kind: ObjectKind, flags: i32) -> Reply {
        let object = self.kernel.objects.add(self.machine, kind, flags);
        Ok(self.install(object))
    }

    pub(super) fn install(&mut self, object: ObjectId) -> u64 {
        let descriptors = &mut self.image().descriptors;
        let free = descriptors.iter().position(Option::is_none).unwrap_or_else(|| {
            descriptors.push(None);
            descriptors.len() - 1
        });
        descriptors[free] = Some(object);
        free as u64
    }

    pub(super) fn close(&mut self, descriptor: u64) -> Reply {
        let object = self.object(descriptor)?;
        self.image().descriptors[descriptor as u32 as usize] = None;
        self.kernel.close(object);
        Ok(0)
    }

    pub(super) fn control(&mut self, descriptor: u64, operation: i32, value: u64) -> Reply {
        let id = self.object(descriptor)?;
        let object = &mut self.kernel.objects[id];
        match operation {
            libc::F_GETFD | libc::F_SETFD => {}
            libc::F_GETFL => return Ok(object.flags as u64),
            libc::F_SETFL => {
                object.flags = (object.flags & libc::O_ACCMODE) | (value as i32 & !libc::O_ACCMODE);
            }
            libc::F_DUPFD | libc::F_DUPFD_CLOEXEC => {
                object.descriptors += 1;
                return Ok(self.install(id));
            }
            other => panic!("the operation {other} of fcntl has no model"),
        }
        Ok(0)
    }

    pub(super) fn device_control(&mut self, descriptor: u64, request: u64, value: u64) -> Reply {
        let id = self.object(descriptor)?;
        if let (libc::TIOCOUTQ, ObjectKind::Stream(end)) = (request, &self.kernel.objects[id].kind)
        {
            self.memory.write(value, self.kernel.network.unacknowledged_bytes(*end) as i32);
            return Ok(0);
        }
        if request != libc::FIONBIO {
            return fail(libc::ENOTTY);
        }
        let flag = if self.memory.read::<i32>(value) == 0 { 0 } else { libc::O_NONBLOCK };
        let flags = &mut self.kernel.objects[id].flags;
        *flags = (*flags & !libc::O_NONBLOCK) | flag;
        Ok(0)
    }

    /// Only a simulated file fills more than the first buffer.
    pub(super) fn read(
        &mut self,
        descriptor: u64,
        buffers: &mut [&mut [u8]],
        offset: Option<u64>,
    ) -> Reply {
        let id = self.object(descriptor)?;
        if let ObjectKind::File(_) = self.kernel.objects[id].kind {
            return self.read_file(descriptor, buffers, offset);
        }
        let Some(buffer) = buffers.iter_mut().find(|it| !it.is_empty()) else { return Ok(0) };
        match &mut self.kernel.objects[id].kind {
            ObjectKind::RealFile { file, position } => {
                let read = file.read_at(buffer, offset.unwrap_or(*position));
                let len = read.map_err(|_| Errno(libc::EIO))? as u64;
                if offset.is_none() {
                    *position += len;
                }
                Ok(len)
            }
            ObjectKind::Null => Ok(0),
            ObjectKind::Random => self.random(buffer),
            ObjectKind::Counter(0) => self.wait_for(id),
            ObjectKind::Counter(count) => {
                buffer[..8].copy_from_slice(&std::mem::take(count).to_ne_bytes());
                Ok(8)
            }
            ObjectKind::Stream(end) => {
                let end = *end;
                let received = self.kernel.receive(end, buffer);
                self.or_wait(id, received)
            }
            _ => fail(libc::EINVAL),
        }
    }

    pub(super) fn write(
        &mut self,
        descriptor: u64,
        buffers: Vec<&mut [u8]>,
        offset: Option<u64>,
    ) -> Reply {
        let id = self.object(descriptor)?;
        let buffers: Vec<&[u8]> = buffers.into_iter().map(|buffer| &*buffer).collect();
        match &mut self.kernel.objects[id].kind {
            ObjectKind::File(_) => return self.write_file(descriptor, &buffers, offset),
            ObjectKind::Stream(end) => {
                let end = *end;
                let sent = self.kernel.send(end, &buffers);
                return self.or_wait(id, sent);
            }
            ObjectKind::Null => {}
            ObjectKind::Output(stream) => {
                let stream = *stream;
                self.print(stream, &buffers.concat());
            }
            ObjectKind::Counter(count) => {
                *count += u64::from_ne_bytes(*buffers[0].first_chunk().ok_or(Errno(libc::EINVAL))?);
                self.kernel.notify(id);
            }
            _ => return fail(libc::EINVAL),
        }
        Ok(buffers.iter().map(|buffer| buffer.len() as u64).sum())
    }

    fn print(&mut self, stream: OutputStream, bytes: &[u8]) {
        self.kernel.record(bytes.iter().map(|byte| u64::from(*byte)));
        let process = &mut self.kernel.processes[self.process.0];
        match stream {
            OutputStream::Standard => process.output.extend(bytes),
            OutputStream::Error => {
                process.errors.extend(bytes);
                self.kernel.notify_process(self.process);
            }
        }
    }

    pub(super) fn or_wait(&mut self, id: ObjectId, moved: Result<usize, Errno>) -> Reply {
        match moved {
            Ok(len) => Ok(len as u64),
            Err(Errno(libc::EAGAIN)) => self.wait_for(id),
            Err(error) => Err(Stop::Failed(error)),
        }
    }
}
