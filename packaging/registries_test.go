package main

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestMavenBundleHasChecksumsAndSignatures verifies the bundle with other programs than those that built it.
func TestMavenBundleHasChecksumsAndSignatures(t *testing.T) {
	tier.Require(t, tier.Packaging, "runs gpg")
	release := buildTestRelease(t)
	programs.Require(t, "gpg", "python3")
	runBash(t, t.TempDir(), `
python3 -m zipfile --extract "$RELEASE/conch-$VERSION-maven.zip" .
gpg --batch --no-autostart --import "$RELEASE/KEY.asc"
for artifact in conch-client conch-shedlock conch-spring-integration; do
	for file in io/github/conch-lock/$artifact/$VERSION/$artifact-$VERSION{.pom,.jar,-sources.jar,-javadoc.jar}; do
		cmp $file "$RELEASE/${file##*/}"
		echo "$(cat $file.md5)  $file" | md5sum --check
		echo "$(cat $file.sha1)  $file" | sha1sum --check
		gpg --batch --no-autostart --verify $file.asc $file
	done
done`, "RELEASE="+release, "VERSION="+testVersion, "GNUPGHOME="+t.TempDir())
}

func TestPOMsHaveElementsThatMavenCentralRequires(t *testing.T) {
	for _, module := range javaModules[1:] {
		text, err := os.ReadFile(filepath.Join(buildTestRelease(t), module.artifact+"-"+testVersion+".pom"))
		must(t, err)
		var pom struct {
			Group       string `xml:"groupId"`
			Name        string `xml:"name"`
			Description string `xml:"description"`
			URL         string `xml:"url"`
			License     string `xml:"licenses>license>name"`
			LicenseURL  string `xml:"licenses>license>url"`
			Developer   string `xml:"developers>developer>name"`
			Connection  string `xml:"scm>connection"`
			PushAddress string `xml:"scm>developerConnection"`
			SourceURL   string `xml:"scm>url"`
		}
		must(t, xml.Unmarshal(text, &pom))
		for element, value := range map[string]string{
			"name": pom.Name, "description": pom.Description, "license name": pom.License, "license URL": pom.LicenseURL,
			"developer": pom.Developer,
		} {
			if value == "" {
				t.Errorf("the POM of %s has no %s", module.artifact, element)
			}
		}
		// By default, Maven appends a module's name to the addresses that it inherits.
		for _, c := range []struct{ element, got, want string }{
			{"groupId", pom.Group, strings.ReplaceAll(mavenGroupDir, "/", ".")},
			{"url", pom.URL, repositoryURL},
			{"scm/url", pom.SourceURL, repositoryURL},
			{"scm/connection", pom.Connection, "scm:git:" + repositoryURL + ".git"},
			{"scm/developerConnection", pom.PushAddress, "scm:git:" + repositoryURL + ".git"},
		} {
			if c.got != c.want {
				t.Errorf("%s in the POM of %s is %q, want %q", c.element, module.artifact, c.got, c.want)
			}
		}
	}
}

func TestPackagesPassChecksOfPublishingTools(t *testing.T) {
	tier.Require(t, tier.Packaging, "runs the publishing tools")
	for program, script := range map[string]string{
		"twine": `twine check --strict "$RELEASE"/conch_client-*`,
		"npm":   `npm publish --dry-run --offline "$RELEASE"/conch-client-*.tgz`,
		"helm":  `helm lint --strict --set secretName=conch "$RELEASE"/conch-[0-9]*.tgz`,
	} {
		t.Run(program, func(t *testing.T) {
			release := buildTestRelease(t)
			programs.Require(t, program)
			runBash(t, t.TempDir(), script, "RELEASE="+release)
		})
	}
}

// TestPackageDescriptionsLinkToFilesOfRelease checks the texts that PyPI and npm show, where relative links do not work.
func TestPackageDescriptionsLinkToFilesOfRelease(t *testing.T) {
	release := buildTestRelease(t)
	for name, script := range map[string]string{
		"wheel":       `python3 -m zipfile --extract "$RELEASE"/*.whl .; cat ./*.dist-info/METADATA`,
		"sdist":       `tar xzf "$RELEASE"/conch_client-*.tar.gz; cat ./*/PKG-INFO`,
		"npm package": `tar xzf "$RELEASE"/conch-client-*.tgz; cat package/README.md`,
	} {
		links := regexp.MustCompile(`\]\(([^#)]+)`).FindAllStringSubmatch(runBash(t, t.TempDir(), script, "RELEASE="+release), -1)
		if len(links) == 0 {
			t.Errorf("the description of the %s has no links, want those of the README", name)
		}
		for _, link := range links {
			if file, ok := strings.CutPrefix(link[1], repositoryURL+"/blob/v"+testVersion+"/"); ok {
				if _, err := os.Stat(filepath.Join("..", file)); err != nil {
					t.Errorf("the %s links to %s, which is not in the repository: %v", name, link[1], err)
				}
			} else if !strings.HasPrefix(link[1], "https://") {
				t.Errorf("the %s has the relative link %s, want an absolute link", name, link[1])
			}
		}
	}
}
