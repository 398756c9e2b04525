// Package physicalmemory reports how much memory the machine has.
package physicalmemory
