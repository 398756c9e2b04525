// Package memdisk is an in-memory [disk.FS] for tests and the simulation. The server does not link it.
//
// A [Disk] tracks unsynced data, and [Disk.Crash] loses that data sector by sector, like a power cut. Tests can observe
// operations ([Disk.SetHook]), make them fail ([Disk.Inject]), and corrupt stored bytes.
//
// One test suite checks that Disk and [disk.OS] behave the same.
package memdisk
