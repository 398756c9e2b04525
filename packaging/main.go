package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/conch-lock/conch/cmd/conch/cli"
)

// targets are the platforms for which archives are built. Packages and the image are built for the Linux targets.
var targets = []target{
	{"linux", "amd64"}, {"linux", "arm64"}, {"darwin", "amd64"}, {"darwin", "arm64"}, {"windows", "amd64"}, {"windows", "arm64"},
}

func main() {
	out := flag.String("out", "../dist", "folder for the results; what it has of an earlier run is replaced")
	only := flag.String("for", "", "systems to build for, such as linux-amd64,linux-arm64, or this; empty: all")
	whole := flag.Bool("release", false, "make everything that the page of a release has, for -version or the tag of the clone")
	version := flag.String("version", "", "version of a release, such as 1.0.0")
	flag.Parse()
	wanted, err := selectTargets(*only)
	if err == nil && *whole {
		err = requireCleanTree("..")
	}
	if err == nil && *whole {
		err = requireCurrentTimeZones()
	}
	if err == nil && *whole {
		err = requireCurrentSDK("..")
	}
	if err == nil {
		err = buildArtifacts(*out, wanted, *whole, *version, exportCommit)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "packaging:", err)
		os.Exit(1)
	}
}

// selectTargets returns the targets that a list names, or all targets if the list is empty.
func selectTargets(list string) (some []target, err error) {
	if strings.TrimSpace(list) == "" {
		return targets, nil
	}
	for name := range strings.SplitSeq(list, ",") {
		name = strings.TrimSpace(name)
		if name == "this" {
			name = target{runtime.GOOS, runtime.GOARCH}.String()
		}
		i := slices.IndexFunc(targets, func(t target) bool { return t.String() == name })
		if i < 0 {
			return nil, fmt.Errorf("there are no packages for %q: this, and any of %v with commas between them, are allowed", name, targets)
		}
		some = append(some, targets[i])
	}
	return some, nil
}

func buildArtifacts(out string, targets []target, whole bool, version string, checkout func(dir string) error) (err error) {
	r := &artifacts{out: out, version: cli.Release}
	if whole {
		r.version, err = releaseVersion(version)
		if err == nil {
			r.signer, err = loadSigner(os.Getenv)
		}
		if err != nil {
			return err
		}
	}
	work, err := os.MkdirTemp("", "conch-packaging-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	if err := removeOldArtifacts(out); err != nil {
		return err
	}
	shared := filepath.Join(work, "shared")
	for i, t := range targets {
		p, err := buildBinary(t, filepath.Join(work, t.String()), r.version)
		if err != nil {
			return fmt.Errorf("%s: %w", t, err)
		}
		r.commitTime, r.binaries = p.commitTime, append(r.binaries, p)
		if i == 0 {
			if err := writeManPages(shared, p.commitTime); err != nil {
				return fmt.Errorf("manuals: %w", err)
			}
		}
		if err := buildArchive(r, p, shared); err != nil {
			return fmt.Errorf("archive for %s: %w", t, err)
		}
		if t.os != "linux" {
			continue
		}
		for _, format := range []string{"deb", "rpm"} {
			if err := buildLinuxPackage(r, p, shared, format, r.signer); err != nil {
				return fmt.Errorf("%s for %s: %w", format, t, err)
			}
		}
	}
	if err := buildImageArchive(r); err != nil {
		return fmt.Errorf("image: %w", err)
	}
	source := filepath.Join(work, "source")
	if whole {
		err = checkout(source)
	} else {
		err = copySources(source)
	}
	if err != nil {
		return err
	}
	if err := buildParts(r, source, sourceParts(whole)); err != nil {
		return err
	}
	if err := r.writeChecksums(); err != nil || !whole {
		return err
	}
	if r.signer == nil {
		fmt.Println("UNSIGNED: SIGNING_KEY=FILE names a private key of OpenPGP")
		return nil
	}
	fmt.Printf("signed by %X\n", r.signer.key.PrimaryKey.Fingerprint)
	return r.signer.signFile(out, sumsFile)
}
