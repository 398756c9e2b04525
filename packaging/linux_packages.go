package main

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb" // registers the format
	_ "github.com/goreleaser/nfpm/v2/rpm"
)

// buildLinuxPackage builds a Debian or Red Hat package, and signs the package if key is set.
func buildLinuxPackage(r *artifacts, p *builtBinary, shared, format string, key *signer) error {
	variables := map[string]string{"ARCH": p.arch, "VERSION": p.version, "BUILD": p.dir, "SHARED": shared}
	config, err := nfpm.ParseFileWithEnvMapping("conch.yaml", func(name string) string { return variables[name] })
	if err != nil {
		return err
	}
	info, err := config.Get(format)
	if err != nil {
		return err
	}
	info.MTime = p.commitTime
	if key != nil {
		signature := nfpm.PackageSignature{KeyFile: key.file, KeyPassphrase: key.passphrase}
		info.Deb.Signature.PackageSignature, info.RPM.Signature.PackageSignature = signature, signature
	}
	info = nfpm.WithDefaults(info)
	packager, err := nfpm.Get(format)
	if err != nil {
		return err
	}
	// GitHub renames a file whose name has the tilde of a pre-release, and SHA256SUMS would then not match.
	name := strings.ReplaceAll(packager.ConventionalFileName(info), "~", "-")
	f, err := os.Create(filepath.Join(r.out, name))
	if err != nil {
		return err
	}
	defer f.Close()
	if err := packager.Package(info, f); err != nil {
		return err
	}
	r.addName(name)
	return f.Close()
}
