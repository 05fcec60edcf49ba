/* Linked into the static binary only.
 *
 * A static glibc loads each module that /etc/nsswitch.conf names (myhostname, resolve, sss) from the machine that it
 * runs on, and may crash when that module was built for another glibc. The sources "files" and "dns" are built in. */
#include <nss.h>

#if !__GLIBC_PREREQ(2, 34)
#error "a static build needs glibc 2.34 or newer, which resolves names without loading modules"
#endif

__attribute__((constructor)) static void use_built_in_sources(void) {
    __nss_configure_lookup("hosts", "files dns");
    __nss_configure_lookup("passwd", "files");
}
