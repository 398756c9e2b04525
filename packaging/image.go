package main

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// nobody is the user that a container runs as. It owns the folder of the data.
const nobody = 65532

// image builds an OCI image with a program for each architecture, in one archive that
// `docker load`, `podman load` and `skopeo copy oci-archive:` read.
func image(r *results) error {
	programs := slices.DeleteFunc(slices.Clone(r.built), func(p *program) bool { return p.os != "linux" })
	if len(programs) == 0 {
		return nil
	}
	name := "conch:" + r.version
	platforms := mutate.IndexMediaType(empty.Index, types.OCIImageIndex)
	var saved []savedImage
	for _, p := range programs {
		img, err := imageOf(p)
		if err != nil {
			return err
		}
		platforms = mutate.AppendManifests(platforms, mutate.IndexAddendum{Add: img, Descriptor: v1.Descriptor{
			Platform: &v1.Platform{OS: p.os, Architecture: p.arch},
		}})
		manifest, err := img.Manifest()
		if err != nil {
			return err
		}
		s := savedImage{Config: blob(manifest.Config), RepoTags: []string{name + "-" + p.arch}}
		if len(programs) == 1 { // The chart and the Compose file use the name without an architecture.
			s.RepoTags = append(s.RepoTags, name)
		}
		for _, layer := range manifest.Layers {
			s.Layers = append(s.Layers, blob(layer))
		}
		saved = append(saved, s)
	}
	index := mutate.AppendManifests(mutate.IndexMediaType(empty.Index, types.OCIImageIndex), mutate.IndexAddendum{Add: platforms, Descriptor: v1.Descriptor{
		Annotations: map[string]string{"org.opencontainers.image.ref.name": name, "io.containerd.image.name": "docker.io/library/" + name},
	}})
	dir, err := os.MkdirTemp("", "conch-image-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if _, err := layout.Write(dir, index); err != nil {
		return err
	}
	list, err := json.Marshal(saved)
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "manifest.json"), list, 0o644); err != nil {
		return err
	}
	f, err := os.Create(filepath.Join(r.out, fmt.Sprintf("conch-%s-image.tar", r.version)))
	if err != nil {
		return err
	}
	defer f.Close()
	t := tar.NewWriter(f)
	if err := pack(t, dir, "", r.when); err != nil {
		return err
	}
	if err := t.Close(); err != nil {
		return err
	}
	r.add(filepath.Base(f.Name()))
	return f.Close()
}

// savedImage is an image in manifest.json, which `docker load` reads unless Docker keeps its
// images in containerd.
type savedImage struct {
	Config   string
	RepoTags []string
	Layers   []string
}

// blob is the path of a part of an image.
func blob(d v1.Descriptor) string { return "blobs/" + d.Digest.Algorithm + "/" + d.Digest.Hex }

// imageOf has conch, its licenses, the public authorities for certificates and an empty folder for the data, and nothing else:
// no shell, no package manager.
func imageOf(p *program) (v1.Image, error) {
	var content bytes.Buffer
	t := tar.NewWriter(&content)
	for _, folder := range []tar.Header{
		{Name: "tmp/", Mode: 0o1777}, {Name: "data/", Mode: 0o700, Uid: nobody, Gid: nobody},
	} {
		folder.Typeflag, folder.ModTime = tar.TypeDir, p.when
		if err := t.WriteHeader(&folder); err != nil {
			return nil, err
		}
	}
	if err := authorities(filepath.Join(p.dir, "authorities.pem")); err != nil {
		return nil, err
	}
	for _, file := range [][2]string{{"conch", "usr/bin/conch"}, {"NOTICE", "usr/share/doc/conch/NOTICE"}, {"authorities.pem", "etc/ssl/certs/ca-certificates.crt"}} {
		if err := pack(t, filepath.Join(p.dir, file[0]), file[1], p.when); err != nil {
			return nil, err
		}
	}
	if err := errors.Join(pack(t, "../LICENSE", "usr/share/doc/conch/LICENSE", p.when), t.Close()); err != nil {
		return nil, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content.Bytes())), nil },
		tarball.WithMediaType(types.OCILayer))
	if err != nil {
		return nil, err
	}
	img, err := mutate.ConfigFile(mutate.MediaType(empty.Image, types.OCIManifestSchema1), &v1.ConfigFile{
		OS: p.os, Architecture: p.arch, Created: v1.Time{Time: p.when}, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{
			Entrypoint: []string{"/usr/bin/conch"},
			// The node advertises the container's host name, which other containers of its network can resolve.
			Cmd:          []string{"serve", "--data-dir", "/data", "--listen-client", "0.0.0.0:7654", "--advertise-client", ":7654"},
			User:         fmt.Sprintf("%d:%[1]d", nobody),
			Volumes:      map[string]struct{}{"/data": {}},
			ExposedPorts: map[string]struct{}{"7654/tcp": {}, "7754/tcp": {}},
			Labels: map[string]string{
				"org.opencontainers.image.source":   "https://github.com/conch-lock/conch",
				"org.opencontainers.image.version":  p.version,
				"org.opencontainers.image.licenses": "Apache-2.0",
			},
		},
	})
	if err != nil {
		return nil, err
	}
	img = mutate.ConfigMediaType(img, types.OCIConfigJSON)
	return mutate.Append(img, mutate.Addendum{Layer: layer, MediaType: types.OCILayer, History: v1.History{Created: v1.Time{Time: p.when}, CreatedBy: "make package"}})
}

// authorities writes those that browsers trust, with which conch verifies issuers of tokens and stores of backups. One whose
// certificates are only trusted up to a date is left out, since a file cannot say that.
func authorities(file string) error {
	var text bytes.Buffer
	for root := range bundle.Roots() {
		if root.Constraint != nil {
			continue
		}
		if err := pem.Encode(&text, &pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate}); err != nil {
			return err
		}
	}
	return os.WriteFile(file, text.Bytes(), 0o644)
}
