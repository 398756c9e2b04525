package main

import (
	"errors"
	"slices"
	"strings"
)

// reportStages are the flags of the stages of -report. Together, the stages produce every figure of docs/performance.md.
var reportStages = []string{
	"-systems conch,etcd,zookeeper -work network -run-in 2s",
	"-systems conch,etcd,redis -work cycles,background,handover,affinity,observers,kv -clients 1,64,256 -time 3s -run-in 500ms",
	"-systems zookeeper -work cycles -clients 64 -time 3s -warmup 1s -run-in 8s",
	"-systems conch,etcd -work failover,crash -quick -run-in 500ms",
	"-systems conch -work idle",
	"-systems conch,etcd -work memory -nodes 1",
	"-systems conch -work scale -time 1s",
	"-systems conch -work crowd -quick -held 200000",
}

// reportRounds is the number of rounds of every stage of -report.
const reportRounds = "5"

// parseStages returns the stages of -report, or otherwise a single stage. The flags in args override the flags of each
// stage.
func parseStages(args []string) ([]options, error) {
	o, err := parseOptions(args)
	if err != nil || !o.report {
		return []options{o}, err
	}
	var stages []options
	for _, flags := range reportStages {
		stage, err := parseOptions(slices.Concat(strings.Fields(flags), []string{"-rounds", reportRounds}, args))
		if err != nil {
			return nil, err
		}
		if !strings.HasPrefix(flags+" ", "-systems "+strings.Join(stage.systems, ",")+" -work "+strings.Join(stage.workloads, ",")+" ") {
			return nil, errors.New("-report chooses its systems and workloads: remove -systems, -work and -nodes")
		}
		stages = append(stages, stage)
	}
	return stages, nil
}
