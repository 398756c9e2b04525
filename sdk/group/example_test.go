package group_test

import (
	"context"
	"fmt"
	"log"
	"sync"

	"github.com/conch-lock/conch/sdk/group"
)

// Each worker is a member until its session ends, and all clients can list the members.
func ExampleGroup_Members() {
	ctx := context.Background()
	client, err := dial(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	session, err := client.NewSession(ctx)
	if err != nil {
		log.Fatal(err)
	}

	workers := group.New(client, "workers")
	if _, err := workers.Join(ctx, session, "w1", []byte("10.0.0.1:80")); err != nil {
		log.Fatal(err)
	}
	if _, err := workers.Join(ctx, session, "w2", []byte("10.0.0.2:80")); err != nil {
		log.Fatal(err)
	}
	for members, err := range workers.Members(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		for _, m := range members {
			fmt.Printf("%s at %s\n", m.Name, m.Value)
		}
		break // or continue, to see every change
	}
	// Output:
	// w1 at 10.0.0.1:80
	// w2 at 10.0.0.2:80
}

// Three workers start together, and continue when all have finished.
func ExampleMember_Meet() {
	ctx := context.Background()
	client, err := dial(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	var workers sync.WaitGroup
	for i := range 3 {
		workers.Go(func() {
			session, err := client.NewSession(ctx)
			if err != nil {
				log.Fatal(err)
			}
			me, err := group.New(client, "batch 7").Join(ctx, session, fmt.Sprint("worker ", i), nil)
			if err != nil {
				log.Fatal(err)
			}
			if err := me.Meet(ctx, 3); err != nil {
				log.Fatal(err)
			}
			fmt.Println("works")
			if err := me.Part(ctx); err != nil {
				log.Fatal(err)
			}
			fmt.Println("all are done")
		})
	}
	workers.Wait()
	// Output:
	// works
	// works
	// works
	// all are done
	// all are done
	// all are done
}

// A barrier blocks while its group has a member. It also opens if the member dies.
func ExampleGroup_Empty() {
	ctx := context.Background()
	client, err := dial(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	session, err := client.NewSession(ctx)
	if err != nil {
		log.Fatal(err)
	}

	migration := group.New(client, "migration runs")
	barrier, err := migration.Join(ctx, session, "", nil)
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		fmt.Println("migrated")
		if err := barrier.Leave(ctx); err != nil {
			log.Fatal(err)
		}
	}()
	if err := migration.Empty(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println("open")
	// Output:
	// migrated
	// open
}
