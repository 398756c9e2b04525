package crontab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/conch-lock/conch/sdk/once"
)

// MaxFiles limits the entries of a crontab's directory.
const MaxFiles = 1000

var (
	// fileName matches the names that Debian's cron reads in /etc/cron.d.
	fileName = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)
	// leftoverName matches hidden files, the leftovers of editors and package managers, and the usual names of a file that is switched off.
	leftoverName = regexp.MustCompile(`(?i)^[.#]|(~|,v|\.(dpkg|ucf|apk)-\w+|\.(rpm|pac)(new|save|orig)|\.cfsaved|\.sw[a-p]|\.rej|` +
		`\.(bak|backup|old|orig|save|tmp|disabled?|off)([._-]?\d[\d._-]*)?)$`)
)

// SkippedFile is an entry of a directory that cron would not read, and that is no leftover.
type SkippedFile struct {
	Path string
	// HasJobs is set for a file that is skipped only for its name. Any other entry is not a regular file.
	HasJobs bool
}

// Unsupported returns the setting with which a job of another file alerts about a skipped file that has jobs.
func (s SkippedFile) Unsupported() Unsupported {
	return Unsupported{
		Cause:            fmt.Sprintf("the file %.40q has jobs, but is skipped for its name", filepath.Base(s.Path)),
		Remedy:           "rename it with only letters, digits, _ and -, as Debian's cron requires, or remove it",
		IsAboutOtherFile: true,
	}
}

// ListDirectory returns the paths of the files in a directory that has the format of /etc/cron.d, in the order of their names. It returns
// an error if another user could change one of these files, and so run commands as any user.
func ListDirectory(dir string) (paths []string, skipped []SkippedFile, err error) {
	if err := checkTrusted(dir); err != nil {
		return nil, nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, nil, err
	}
	if len(entries) > MaxFiles {
		return nil, nil, fmt.Errorf("it has more than %d entries: split it, and run one conch cron for each part", MaxFiles)
	}
	for _, entry := range entries {
		path := strings.TrimSuffix(dir, "/") + "/" + entry.Name() // Cleaning a path with .. could lead to another directory.
		if !fileName.MatchString(entry.Name()) {
			if !leftoverName.MatchString(entry.Name()) && hasJobs(path) {
				skipped = append(skipped, SkippedFile{Path: path, HasJobs: true})
			}
			continue
		}
		info, err := os.Stat(path)
		if err != nil {
			return nil, nil, fmt.Errorf("%s: %v", path, errors.Unwrap(err))
		}
		if !info.Mode().IsRegular() {
			skipped = append(skipped, SkippedFile{Path: path})
			continue
		}
		if err := checkTrusted(path); err != nil {
			return nil, nil, err
		}
		paths = append(paths, path)
	}
	return paths, skipped, nil
}

// hasJobs reports whether a regular file has a line with a valid schedule. A file that this process may not read probably has one.
func hasJobs(path string) bool {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return false
	}
	file, err := os.Open(path)
	if err != nil {
		return errors.Is(err, fs.ErrPermission)
	}
	defer file.Close()
	text, _ := Read(file) // A larger file is no crontab.
	return slices.ContainsFunc(lineEnd.Split(text, -1), func(line string) bool {
		expression, _ := cutSchedule(strings.TrimLeftFunc(line, isBlank))
		_, err := once.ParseCron(expression, nil)
		return err == nil
	})
}

// SystemCron says where the machine's own cron keeps its files.
type SystemCron struct {
	Directory string   // has the format of a crontab's directory
	Others    []string // patterns for its other crontabs
	PIDFiles  []string
}

// DefaultSystemCron covers Debian's cron, cronie, BusyBox and the BSDs.
func DefaultSystemCron() SystemCron {
	return SystemCron{
		Directory: "/etc/cron.d",
		Others:    []string{"/etc/crontab", "/etc/crontabs/*", "/var/spool/cron/*", "/var/spool/cron/crontabs/*", "/var/cron/tabs/*"},
		PIDFiles:  []string{"/var/run/crond.pid", "/var/run/cron.pid"},
	}
}

// CheckNotShared returns an error if a path is the system's directory, or a file that a running cron daemon reads. The lines would then
// also run on every machine.
func (c SystemCron) CheckNotShared(paths ...string) error {
	system := []string{c.Directory}
	if c.isRunning() {
		inDirectory, _ := filepath.Glob(c.Directory + "/*") // The patterns are valid.
		isSkipped := func(path string) bool { return !fileName.MatchString(filepath.Base(path)) }
		system = append(system, slices.DeleteFunc(inDirectory, isSkipped)...)
		for _, pattern := range c.Others {
			matches, _ := filepath.Glob(pattern)
			system = append(system, matches...)
		}
	}
	own := make([]fs.FileInfo, len(paths))
	for i, path := range paths {
		own[i], _ = os.Stat(path) // A missing file equals no other file.
	}
	for _, path := range system {
		info, _ := os.Stat(path)
		switch isOwn := slices.ContainsFunc(own, func(other fs.FileInfo) bool { return os.SameFile(info, other) }); {
		case isOwn && path == c.Directory:
			return fmt.Errorf("%s belongs to the system's cron: move the files that should run on one machine to /etc/conch-cron.d", path)
		case isOwn:
			return fmt.Errorf("the system's cron also runs the lines of %s, on every machine: move the file out of its reach", path)
		}
	}
	return nil
}

func (c SystemCron) isRunning() bool {
	return slices.ContainsFunc(c.PIDFiles, func(path string) bool {
		text, _ := os.ReadFile(path) // A missing file has no process ID.
		pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
		return err == nil && pid > 0 && processExists(pid)
	})
}
