// Package clitest provides an App and an in-memory cell for the tests of the command packages.
package clitest
