// Package data implements the commands for keys and sessions: conch kv, sessions and import.
package data
