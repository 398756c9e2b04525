package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"
)

// archive packs a program with its manuals and settings for systems without packages. All is in a folder conch, whatever the
// version, so that the lines that install it stay the same.
func archive(r *results, p *program, shared string) error {
	parts := [][2]string{{filepath.Join(p.dir, p.file), p.file}, {filepath.Join(p.dir, "NOTICE"), "NOTICE"}, {"../LICENSE", "LICENSE"}, {shared, ""}}
	if p.os == "linux" {
		parts = append(parts, [2]string{"files/conch.toml", "conch.toml"}, [2]string{"files/conch.service", "conch.service"},
			[2]string{"files/conch-backup.service", "conch-backup.service"}, [2]string{"files/conch-cron.service", "conch-cron.service"})
	}
	for i := range parts {
		parts[i][1] = path.Join("conch", parts[i][1])
	}
	if p.os == "windows" {
		return zipped(r, p.archive(), parts)
	}
	return r.packed(p.archive(), parts...)
}

// zipped makes an archive for Windows.
func zipped(r *results, name string, parts [][2]string) error {
	var content bytes.Buffer
	z := zip.NewWriter(&content)
	for _, part := range parts {
		if err := each(part[0], part[1], func(name string, content []byte, mode fs.FileMode) error {
			header := &zip.FileHeader{Name: name, Method: zip.Deflate, Modified: r.when}
			header.SetMode(mode)
			w, err := z.CreateHeader(header)
			if err == nil {
				_, err = w.Write(content)
			}
			return err
		}); err != nil {
			return err
		}
	}
	if err := z.Close(); err != nil {
		return err
	}
	return r.write(name, content.Bytes())
}

// pack adds a file or all files of a folder. They belong to root and have the time of the
// commit, so that the same source gives the same archive.
func pack(t *tar.Writer, from, to string, when time.Time) error {
	return each(from, to, func(name string, content []byte, mode fs.FileMode) error {
		header := &tar.Header{Name: name, Size: int64(len(content)), Mode: int64(mode), ModTime: when, Format: tar.FormatPAX}
		if err := t.WriteHeader(header); err != nil {
			return err
		}
		_, err := t.Write(content)
		return err
	})
}

// each calls add with a file or all files of a folder, as they are called in an archive.
func each(from, to string, add func(name string, content []byte, mode fs.FileMode) error) error {
	return filepath.WalkDir(from, func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		inside := path.Join(to, filepath.ToSlash(strings.TrimPrefix(name, from)))
		return add(strings.TrimPrefix(inside, "/"), content, info.Mode().Perm()&^0o022)
	})
}

// tidy removes the results of an earlier run, which may have another version.
func tidy(out string) error {
	b, err := os.ReadFile(filepath.Join(out, sumsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	b = append(b, "-  "+sumsFile+".asc\n-  KEY.asc\n"...)
	for line := range strings.Lines(string(b)) {
		if _, name, ok := strings.Cut(strings.TrimSpace(line), "  "); ok && name == filepath.Base(name) {
			if err := os.Remove(filepath.Join(out, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return err
}

const sumsFile = "SHA256SUMS"

// sums writes SHA256SUMS, which `sha256sum --check` reads.
func (r *results) sums() error {
	var text strings.Builder
	for _, name := range r.names {
		sum, err := r.sum(name)
		if err != nil {
			return err
		}
		fmt.Fprintf(&text, "%s  %s\n", sum, name)
		fmt.Println(filepath.Join(r.out, name))
	}
	return os.WriteFile(filepath.Join(r.out, sumsFile), []byte(text.String()), 0o644)
}
