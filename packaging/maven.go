package main

import (
	"crypto/md5"
	"crypto/sha1"
	"fmt"
	"os"
	"path/filepath"
)

// mavenGroupDir is the directory of the Java client's group in a Maven repository.
const mavenGroupDir = "io/github/conch-lock"

// buildMavenBundle packs the files of buildJavaClient for an upload to Maven Central, which requires the layout of a Maven
// repository, and two checksums and a signature for each file. The bundle of an unsigned release has no signatures.
func buildMavenBundle(r *artifacts, source string) error {
	bundle := filepath.Join(filepath.Dir(source), "maven")
	for _, module := range javaModules[1:] {
		dir := filepath.Join(bundle, mavenGroupDir, module.artifact, r.version)
		for _, suffix := range javaFileSuffixes {
			name := module.artifact + "-" + r.version + suffix
			content, err := os.ReadFile(filepath.Join(r.out, name))
			if err != nil {
				return err
			}
			files := map[string][]byte{
				name:           content,
				name + ".md5":  fmt.Appendf(nil, "%x", md5.Sum(content)),
				name + ".sha1": fmt.Appendf(nil, "%x", sha1.Sum(content)),
			}
			if r.signer != nil {
				files[name+".asc"], err = r.signer.sign(content)
				if err != nil {
					return fmt.Errorf("sign %s: %w", name, err)
				}
			}
			if err := writeFiles(dir, files); err != nil {
				return err
			}
		}
	}
	return writeZip(r, "conch-"+r.version+"-maven.zip", [][2]string{{bundle, ""}})
}
