package shardplan

import (
	"strconv"
	"strings"
)

const (
	// MaxShards limits the shards of a group. A lock has at most as many holders, so each shard can have its own worker.
	MaxShards = 1024
	// CountLabel is the label of a permit that holds the worker's number of shards.
	CountLabel = "shards"
	// WorkerLabel is the label of a shard's candidate that holds the worker's ID.
	WorkerLabel = "worker"

	semaphoreSuffix = "/workers"
)

// SemaphoreName returns the name of the semaphore whose holders are the group's workers.
func SemaphoreName(group string) string { return group + semaphoreSuffix }

// ElectionName returns the name of a shard's election.
func ElectionName(group string, shard int) string { return group + "/" + strconv.Itoa(shard) }

// ParseElectionName is the inverse of ElectionName. ok is false if no shard has that name.
func ParseElectionName(name string) (group string, shard int, ok bool) {
	slash := strings.LastIndexByte(name, '/')
	shard, ok = parseNumber(name[slash+1:])
	if !ok || slash < 1 || shard >= MaxShards {
		return "", 0, false
	}
	return name[:slash], shard, true
}

// parseNumber accepts only the canonical decimal form of a number that is not negative.
func parseNumber(text string) (n int, ok bool) {
	n, err := strconv.Atoi(text)
	return n, err == nil && n >= 0 && strconv.Itoa(n) == text
}

// IsSemaphoreName reports whether a lock has a name that SemaphoreName may return.
func IsSemaphoreName(lock string) bool { return strings.HasSuffix(lock, semaphoreSuffix) }

// ParsePermit returns the group and its number of shards, if the holder of the named lock is a worker. countLabel is the value of the
// holder's CountLabel.
func ParsePermit(lock, countLabel string) (group string, shards int, ok bool) {
	group, ok = strings.CutSuffix(lock, semaphoreSuffix)
	if !ok {
		return "", 0, false
	}
	shards, ok = parseNumber(countLabel)
	if !ok || shards < 1 || shards > MaxShards {
		return "", 0, false
	}
	return group, shards, true
}
