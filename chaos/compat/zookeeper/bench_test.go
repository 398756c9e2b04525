package zookeeper

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/go-zookeeper/zk"
)

// BenchmarkRates gives one node of Conch and one of ZooKeeper the same work in turns, from 32 clients.
func BenchmarkRates(b *testing.B) {
	const clients = 32
	conns := map[string][]*zk.Conn{}
	for server, address := range map[string]string{"zookeeper": zooKeeper(b), "conch": addresses(conch(b, 1))} {
		for i := range clients {
			c := dial(b, address, nil)
			must[string](b)(c.Create(fmt.Sprint("/", i), nil, 0, open))
			conns[server] = append(conns[server], c)
		}
	}
	data := make([]byte, 100)
	for _, work := range []struct {
		name string
		do   func(c *zk.Conn, i int) error
	}{
		{"setData", func(c *zk.Conn, i int) error { _, err := c.Set(fmt.Sprint("/", i), data, -1); return err }},
		{"getData", func(c *zk.Conn, i int) error { _, _, err := c.Get(fmt.Sprint("/", i)); return err }},
		{"sequential", func(c *zk.Conn, _ int) error {
			path, err := c.Create("/0/n", nil, zk.FlagEphemeralSequential, open)
			return errors.Join(err, c.Delete(path, -1))
		}},
		{"lock", func(c *zk.Conn, i int) error {
			lock := zk.NewLock(c, fmt.Sprint("/", 1+i/8), open)
			return errors.Join(lock.Lock(), lock.Unlock())
		}},
	} {
		for _, server := range []string{"zookeeper", "conch", "zookeeper", "conch"} { // the first round warms Java up
			b.Run(work.name+"/"+server, func(b *testing.B) {
				var taken atomic.Int64
				var all sync.WaitGroup
				for i, c := range conns[server] {
					all.Go(func() {
						for taken.Add(1) <= int64(b.N) {
							if err := work.do(c, i); err != nil {
								b.Error(err)
								return
							}
						}
					})
				}
				all.Wait()
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "ops/s")
			})
		}
	}
}
