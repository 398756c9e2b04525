// Package locking implements the commands for locks, elections and periodic jobs: conch lock, locks, token, fence, elect,
// elections, once and cron.
package locking
