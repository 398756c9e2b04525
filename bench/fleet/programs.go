//go:build linux

package main

import (
	"context"
	"os"
	"path/filepath"
	"sync"

	"github.com/conch-lock/conch/bench/callers"
	"github.com/conch-lock/conch/bench/process"
)

// clientsPerProgram says how many clients share a process. Each Python client has a thread, and hundreds of threads starve one another
// of the interpreter lock.
var clientsPerProgram = map[string]int{"python": 50, "node": 500, "java": 500}

// programService is Conch with Python, Node or Java clients. They run in other processes, so the nodes count their connections.
type programService struct {
	conchService
	language string
	program  []string // the command line

	acceptedByPID map[int]float64 // each node process's count of connections when it was last read
	accepted      float64         // by all nodes, since takeAccepted

	mu       sync.Mutex
	programs []*callers.Program
	clients  int
}

func newProgramService(d *deployment, language string, program []string) *programService {
	return &programService{conchService: conchService{d}, language: language, program: program, acceptedByPID: map[int]float64{}}
}

func (p *programService) hold(ctx context.Context, _ []string, lock string, _ dialFunc) (<-chan struct{}, func(), error) {
	program, client, err := p.addClient()
	if err != nil {
		return nil, nil, err
	}
	call, disconnect := program.Call(client, callers.Lock, lock), func() {}
	if client == 0 {
		disconnect = program.Stop
	}
	return call.Done(), disconnect, call.Wait(ctx)
}

// addClient returns a program with room for a client, and the client's number in that program.
func (p *programService) addClient() (program *callers.Program, client int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	client = p.clients % clientsPerProgram[p.language]
	if client == 0 {
		log, err := os.OpenFile(filepath.Join(p.dir, "clients.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		if err != nil {
			return nil, 0, err
		}
		defer log.Close()
		program, err := callers.Start(p.program, append(p.anonymousEnv(), "CONCH_CREDENTIAL_FILE="+p.tokenFile("fleet")), log)
		if err != nil {
			return nil, 0, err
		}
		p.programs = append(p.programs, program)
	}
	p.clients++
	return p.programs[len(p.programs)-1], client, nil
}

// checkStop also reads the node's count of connections, which a restart resets.
func (p *programService) checkStop(ctx context.Context, node int) error {
	if err := p.conchService.checkStop(ctx, node); err != nil {
		return err
	}
	return p.readAccepted(ctx, node)
}

func (p *programService) readAccepted(ctx context.Context, node int) error {
	metrics, err := process.ReadMetrics(ctx, p.placements[node].Client, p.tls, p.tokenFile("admin"))
	if err != nil {
		return err
	}
	count, err := metrics.Sum("conch_connections_accepted_total")
	if err != nil {
		return err
	}
	pid := p.nodes[node].PID()
	p.accepted += count - p.acceptedByPID[pid]
	p.acceptedByPID[pid] = count
	return nil
}

// takeAccepted returns the connections that the running nodes have accepted since the previous call, including those of health checks.
func (p *programService) takeAccepted(ctx context.Context) (accepted float64, err error) {
	for node := range nodeCount {
		if !p.nodes[node].Running() {
			continue
		}
		if err := retry(ctx, func(ctx context.Context) error { return p.readAccepted(ctx, node) }); err != nil {
			return 0, err
		}
	}
	accepted, p.accepted = p.accepted, 0
	return accepted, nil
}
