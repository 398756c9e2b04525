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

// buildArchive packs a binary with its man pages and configuration files, for systems without packages. The top directory
// is named conch in every version, so that the installation commands stay the same.
func buildArchive(r *artifacts, p *builtBinary, shared string) error {
	parts := [][2]string{
		{filepath.Join(p.dir, p.file), p.file}, {filepath.Join(p.dir, "NOTICE"), "NOTICE"}, {"../LICENSE", "LICENSE"}, {shared, ""},
	}
	if p.os == "linux" {
		parts = append(parts, [2]string{"files/conch.toml", "conch.toml"}, [2]string{"files/conch.service", "conch.service"},
			[2]string{"files/conch-backup.service", "conch-backup.service"}, [2]string{"files/conch-cron.service", "conch-cron.service"},
			[2]string{"files/conch-cron-dir.service", "conch-cron-dir.service"})
	}
	for i := range parts {
		parts[i][1] = path.Join("conch", parts[i][1])
	}
	if p.os == "windows" {
		return writeZip(r, p.archiveName(), parts)
	}
	return r.writeTarball(p.archiveName(), parts...)
}

// writeZip writes a zip archive for Windows.
func writeZip(r *artifacts, name string, parts [][2]string) error {
	var content bytes.Buffer
	z := zip.NewWriter(&content)
	for _, part := range parts {
		if err := forEachFile(part[0], part[1], func(name string, content []byte, mode fs.FileMode) error {
			header := &zip.FileHeader{Name: name, Method: zip.Deflate, Modified: r.commitTime}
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
	return r.writeFile(name, content.Bytes())
}

// addToTar adds a file, or all files of a directory, to a tar archive. The entries belong to root and have the commit's
// time, so that the same source gives the same archive.
func addToTar(t *tar.Writer, from, to string, when time.Time) error {
	return forEachFile(from, to, func(name string, content []byte, mode fs.FileMode) error {
		header := &tar.Header{Name: name, Size: int64(len(content)), Mode: int64(mode), ModTime: when, Format: tar.FormatPAX}
		if err := t.WriteHeader(header); err != nil {
			return err
		}
		_, err := t.Write(content)
		return err
	})
}

// forEachFile calls add for a file, or for each file of a directory, with the file's name in the archive.
func forEachFile(from, to string, add func(name string, content []byte, mode fs.FileMode) error) error {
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

// removeOldArtifacts removes the artifacts of an earlier run, which may have another version.
func removeOldArtifacts(out string) error {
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

// writeChecksums writes SHA256SUMS, which `sha256sum --check` reads.
func (r *artifacts) writeChecksums() error {
	var text strings.Builder
	for _, name := range r.names {
		sum, err := r.fileSHA256(name)
		if err != nil {
			return err
		}
		fmt.Fprintf(&text, "%s  %s\n", sum, name)
		fmt.Println(filepath.Join(r.out, name))
	}
	return os.WriteFile(filepath.Join(r.out, sumsFile), []byte(text.String()), 0o644)
}
