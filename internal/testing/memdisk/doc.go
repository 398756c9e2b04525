// Package memdisk is a [disk.FS] in memory for tests and the simulation. No server links it.
//
// A [Disk] remembers what has not been synced, and [Disk.Crash] loses it the way a power cut
// does, sector by sector. Operations can be watched ([Disk.SetHook]) and made to fail
// ([Disk.Inject]), and stored bytes can be damaged.
//
// One suite of tests holds a Disk and [disk.OS] to the same behaviour.
package memdisk
