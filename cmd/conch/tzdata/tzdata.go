// Package tzdata embeds the IANA time zone database, for machines and containers without time zone files. It replaces the standard
// package time/tzdata, whose rules are as old as the Go toolchain.
//
// The database is in the public domain. zoneinfo.zip has its compiled files from the package tzdata on PyPI, which the Python Software
// Foundation publishes. make tzdata updates zoneinfo.zip and version.go.
package tzdata

import (
	"archive/zip"
	_ "embed"
	"errors"
	"io/fs"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"
	_ "unsafe" // for go:linkname
)

//go:embed zoneinfo.zip
var archive string

var openArchive = sync.OnceValues(func() (*zip.Reader, error) { return zip.NewReader(strings.NewReader(archive), int64(len(archive))) })

// registerFallback is the hook that time/tzdata uses. Package time has no other way to add a source of last resort.
// If a Go release removes the hook, linking fails.
//
//go:linkname registerFallback time.registerLoadFromEmbeddedTZData
func registerFallback(func(name string) (string, error))

// Install makes package time use the embedded rules for every zone that the machine has no file for. It must be called before other
// goroutines use the local time.
func Install() {
	registerFallback(readZone)
	// If the initialization of a package has used the local time, time.Local has already fallen back to UTC.
	if name := strings.TrimPrefix(os.Getenv("TZ"), ":"); name != "" && time.Local.String() == "UTC" {
		if zone, err := time.LoadLocation(name); err == nil {
			time.Local = zone
		}
	}
}

// readZone returns the TZif file of a zone. Package time expects syscall.ENOENT for an unknown zone.
func readZone(name string) (string, error) {
	files, err := openArchive()
	if err != nil {
		return "", err
	}
	data, err := fs.ReadFile(files, name)
	if errors.Is(err, fs.ErrNotExist) {
		return "", syscall.ENOENT
	}
	return string(data), err
}
