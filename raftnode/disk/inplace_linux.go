package disk

import "golang.org/x/sys/unix"

// noCopyOnWriteFlag is FS_NOCOW_FL, the attribute C of chattr(1).
const noCopyOnWriteFlag = 0x00800000

// DisableCopyOnWrite makes btrfs overwrite the file's blocks in place, so that overwriting needs no free space. The file must still
// be empty. Other file systems reject the request, and the file then stays as it is.
func (f *osFile) DisableCopyOnWrite() {
	_ = f.raw.Control(func(fd uintptr) {
		flags, err := unix.IoctlGetUint32(int(fd), unix.FS_IOC_GETFLAGS)
		if err != nil {
			return
		}
		// A file inherits the attribute for compression from its directory, and btrfs rejects the two attributes together.
		const compressionFlags = 0x00000004 | 0x00000400 // FS_COMPR_FL and FS_NOCOMP_FL
		if flags&compressionFlags != 0 {
			flags &^= compressionFlags
			_ = unix.IoctlSetPointerInt(int(fd), unix.FS_IOC_SETFLAGS, int(flags))
		}
		_ = unix.IoctlSetPointerInt(int(fd), unix.FS_IOC_SETFLAGS, int(flags|noCopyOnWriteFlag))
	})
}
