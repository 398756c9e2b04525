// Package server implements the commands that run nodes: conch serve and dev.
package server
