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

// containerUID is the user that a container runs as. This user owns the data directory.
const containerUID = 65532

// imageConfig lets a command in docker exec find the node's Unix socket. CONCH_DATA_DIR would override a user's configuration file.
const imageConfig = "data-dir = \"/data\"\n"

// buildImageArchive builds an OCI image for each architecture, in one archive that `docker load`, `podman load` and
// `skopeo copy oci-archive:` read.
func buildImageArchive(r *artifacts) error {
	programs := slices.DeleteFunc(slices.Clone(r.binaries), func(p *builtBinary) bool { return p.os != "linux" })
	if len(programs) == 0 {
		return nil
	}
	name := "conch:" + r.version
	platforms := mutate.IndexMediaType(empty.Index, types.OCIImageIndex)
	var saved []savedImage
	for _, p := range programs {
		img, err := buildImage(p)
		if err != nil {
			return err
		}
		platforms = mutate.AppendManifests(platforms, mutate.IndexAddendum{
			Add:      plainImage{img},
			Platform: &v1.Platform{OS: p.os, Architecture: p.arch},
		})
		manifest, err := img.Manifest()
		if err != nil {
			return err
		}
		s := savedImage{Config: blobPath(manifest.Config), RepoTags: []string{name + "-" + p.arch}}
		if len(programs) == 1 { // The chart and the Compose file use the name without an architecture.
			s.RepoTags = append(s.RepoTags, name)
		}
		for _, layer := range manifest.Layers {
			s.Layers = append(s.Layers, blobPath(layer))
		}
		saved = append(saved, s)
	}
	index := mutate.AppendManifests(mutate.IndexMediaType(empty.Index, types.OCIImageIndex), mutate.IndexAddendum{
		Add: platforms,
		Annotations: map[string]string{
			"org.opencontainers.image.ref.name": name,
			"io.containerd.image.name":          "docker.io/library/" + name,
		},
	})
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
	// Without these entries, skopeo 1.9 tries to give the directories to root, which fails for other users.
	for _, name := range []string{"blobs/", "blobs/sha256/"} {
		if err := t.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: 0o755, ModTime: r.commitTime}); err != nil {
			return err
		}
	}
	if err := addToTar(t, dir, "", r.commitTime); err != nil {
		return err
	}
	if err := t.Close(); err != nil {
		return err
	}
	r.addName(filepath.Base(f.Name()))
	return f.Close()
}

// plainImage is an image whose entry in an index has no artifactType. skopeo before 1.16 drops that field, which changes the digest
// of the index, so it refuses the archive with --preserve-digests.
type plainImage struct{ v1.Image }

// ArtifactType replaces the default of go-containerregistry, which is the media type of the image's configuration.
func (plainImage) ArtifactType() (string, error) { return "", nil }

// savedImage is an image in manifest.json, which `docker load` reads unless Docker keeps its
// images in containerd.
type savedImage struct {
	Config   string
	RepoTags []string
	Layers   []string
}

// blobPath returns the path of a blob in the image archive.
func blobPath(d v1.Descriptor) string { return "blobs/" + d.Digest.Algorithm + "/" + d.Digest.Hex }

// buildImage returns an image with only conch, its licenses, the public CA certificates and an empty data directory. The
// image has no shell and no package manager.
func buildImage(p *builtBinary) (v1.Image, error) {
	var content bytes.Buffer
	t := tar.NewWriter(&content)
	for _, folder := range []tar.Header{
		{Name: "tmp/", Mode: 0o1777}, {Name: "data/", Mode: 0o700, Uid: containerUID, Gid: containerUID},
	} {
		folder.Typeflag, folder.ModTime = tar.TypeDir, p.commitTime
		if err := t.WriteHeader(&folder); err != nil {
			return nil, err
		}
	}
	if err := writeCABundle(filepath.Join(p.dir, "authorities.pem")); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(p.dir, "image.toml"), []byte(imageConfig), 0o644); err != nil {
		return nil, err
	}
	for _, file := range [][2]string{
		{"image.toml", "etc/conch.toml"},
		{"conch", "usr/bin/conch"}, {"NOTICE", "usr/share/doc/conch/NOTICE"}, {"authorities.pem", "etc/ssl/certs/ca-certificates.crt"},
	} {
		if err := addToTar(t, filepath.Join(p.dir, file[0]), file[1], p.commitTime); err != nil {
			return nil, err
		}
	}
	if err := errors.Join(addToTar(t, "../LICENSE", "usr/share/doc/conch/LICENSE", p.commitTime), t.Close()); err != nil {
		return nil, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content.Bytes())), nil },
		tarball.WithMediaType(types.OCILayer))
	if err != nil {
		return nil, err
	}
	img, err := mutate.ConfigFile(mutate.MediaType(empty.Image, types.OCIManifestSchema1), &v1.ConfigFile{
		OS: p.os, Architecture: p.arch, Created: v1.Time{Time: p.commitTime}, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{
			Entrypoint: []string{"/usr/bin/conch"},
			// The node advertises the container's host name, which other containers of its network can resolve.
			Cmd:          []string{"serve", "--data-dir", "/data", "--listen-client", "0.0.0.0:7654", "--advertise-client", ":7654"},
			User:         fmt.Sprintf("%d:%[1]d", containerUID),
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
	return mutate.Append(img, mutate.Addendum{
		Layer:     layer,
		MediaType: types.OCILayer,
		History:   v1.History{Created: v1.Time{Time: p.commitTime}, CreatedBy: "make package"},
	})
}

// writeCABundle writes the CA certificates that browsers trust, which conch uses to verify token issuers and backup
// stores. A CA that is only trusted up to a date is left out, because a PEM file cannot express that constraint.
func writeCABundle(file string) error {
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
