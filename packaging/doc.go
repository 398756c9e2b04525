// Packaging builds the release artifacts: archives of static binaries, Debian and Red Hat packages, a container image, the
// Helm chart and the client packages. The program runs wherever Go runs, and needs neither root nor a daemon. `make
// package` runs the program. `make release` also builds the other files of a release, which parts.go lists.
//
// The tests install only from these artifacts.
//
// Packaging is a separate module, so that users of Conch do not download its dependencies.
package main
