package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"
)

// artifacts tracks the files that a run produces.
type artifacts struct {
	out        string // the output directory
	version    string
	commitTime time.Time // the timestamp of all packed files
	signer     *signer   // nil if the artifacts are not signed
	names      []string
	binaries   []*builtBinary
}

func (r *artifacts) addName(name string) { r.names = append(r.names, name) }

// writeFile writes an artifact.
func (r *artifacts) writeFile(name string, content []byte) error {
	r.addName(name)
	return os.WriteFile(filepath.Join(r.out, name), content, 0o644)
}

// fileSHA256 returns the SHA-256 checksum of an artifact.
func (r *artifacts) fileSHA256(name string) (string, error) {
	f, err := os.Open(filepath.Join(r.out, name))
	if err != nil {
		return "", err
	}
	defer f.Close()
	hash := sha256.New()
	if _, err := io.Copy(hash, f); err != nil {
		return "", err
	}
	return hex.EncodeToString(hash.Sum(nil)), nil
}

// writeTarball writes an archive. Each part is the path of a file or directory, followed by the name in the archive.
func (r *artifacts) writeTarball(name string, parts ...[2]string) error {
	var content bytes.Buffer
	gz := gzip.NewWriter(&content)
	t := tar.NewWriter(gz)
	for _, part := range parts {
		if err := addToTar(t, part[0], part[1], r.commitTime); err != nil {
			return err
		}
	}
	if err := errors.Join(t.Close(), gz.Close()); err != nil {
		return err
	}
	return r.writeFile(name, content.Bytes())
}
