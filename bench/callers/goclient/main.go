// Command goclient runs calls with the Go client. The package callers describes its input and output.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"sync"

	"github.com/conch-lock/conch/bench/callers"
	"github.com/conch-lock/conch/sdk"
)

func main() {
	clients := map[string]func() (*sdk.Client, error){}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var id, client, name string
		var operation callers.Operation
		if _, err := fmt.Sscan(lines.Text(), &id, &client, &operation, &name); err != nil {
			fmt.Fprintln(os.Stderr, "goclient:", err)
			os.Exit(1)
		}
		if clients[client] == nil {
			clients[client] = sync.OnceValues(dial)
		}
		connect := clients[client]
		go func() { fmt.Println(id, "ended", call(context.Background(), connect, id, operation, name)) }() // Calls end with the process.
	}
}

func dial() (*sdk.Client, error) {
	cfg, err := sdk.ConfigFromEnv()
	if err != nil {
		return nil, err
	}
	return sdk.Dial(context.Background(), cfg)
}

// call gives each lock request its own session, as the other clients do.
func call(ctx context.Context, connect func() (*sdk.Client, error), id string, operation callers.Operation, name string) (err error) {
	client, err := connect()
	if err != nil {
		return err
	}
	if operation == callers.Watch {
		for _, err = range client.Watch(ctx, sdk.One(name)) {
			if err == nil {
				fmt.Println(id, "ready")
			}
		}
		return err
	}
	session, err := client.NewSession(ctx)
	if err != nil {
		return err
	}
	var options []sdk.LockOption
	if operation == callers.Permit {
		options = append(options, sdk.Permits(1, callers.Capacity))
	}
	lock, err := session.Lock(ctx, name, options...)
	if err != nil {
		return err
	}
	fmt.Println(id, "ready")
	<-lock.Done()
	return lock.Err()
}
