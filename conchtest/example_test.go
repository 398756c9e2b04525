package conchtest_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/conch-lock/conch/conchtest"
	"github.com/conch-lock/conch/sdk"
)

// A job must stop when its lock is lost. In a test, use conchtest.New(t) instead of Start and Close.
func Example() {
	c, err := conchtest.Start()
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	err = c.Client().Do(context.Background(), "import", func(ctx context.Context, _ sdk.Token) error {
		c.Break("import") // an operator takes the lock away
		select {
		case <-ctx.Done():
			fmt.Println("the import stops")
			return context.Cause(ctx)
		case <-time.After(10 * time.Second):
			return errors.New("the import goes on without its lock")
		}
	})
	fmt.Println("broken:", errors.Is(err, sdk.ErrBroken))
	// Output:
	// the import stops
	// broken: true
}

// When a session expires, the next waiter gets its lock with a higher token.
func ExampleCluster_Expire() {
	c, err := conchtest.Start()
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	lock := func() *sdk.Lock {
		session, err := c.Client().NewSession(ctx)
		if err != nil {
			log.Fatal(err)
		}
		lock, err := session.Lock(ctx, "disk-7")
		if err != nil {
			log.Fatal(err)
		}
		return lock
	}

	first := lock()
	c.Expire(first.Session().ID())
	second := lock()
	<-first.Done()
	fmt.Println("expired:", errors.Is(first.Err(), sdk.ErrSessionExpired))
	fmt.Println("larger token:", second.Token() > first.Token())
	// Output:
	// expired: true
	// larger token: true
}

// A lock survives a Raft leader failover.
func ExampleCluster_LoseLeader() {
	c, err := conchtest.Start(conchtest.Nodes(3))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	err = c.Client().Do(context.Background(), "import", func(ctx context.Context, _ sdk.Token) error {
		c.LoseLeader()
		return ctx.Err()
	})
	fmt.Println("error:", err)
	// Output: error: <nil>
}
