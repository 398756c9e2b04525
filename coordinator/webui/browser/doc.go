// Package browser tests the web UI in headless Chromium, against a cluster of real processes, and
// makes the pictures of it for the documentation.
//
// It is a module of its own, so that users do not download what drives a browser. Chromium is the program
// that CONCH_CHROMIUM names, or chromium, google-chrome or chrome on the PATH. Without one the tests are
// skipped.
package browser
