// This program is a driver for the Go client of a release; see clients/cases.txt. It serves only get, lock, elect, remaining and release.
// Like a service, it keeps its session after a release.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/conch-lock/conch/sdk"
)

type request struct {
	Do, Claim, Name string
	TTLMs           int64
}

type grant interface {
	Token() sdk.Token
	Err() error
}

func main() {
	cfg, err := sdk.ConfigFromEnv()
	check(err)
	client, err := sdk.Dial(context.Background(), cfg)
	check(err)
	claims := map[string]chan string{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var q request
		check(json.Unmarshal(lines.Bytes(), &q))
		switch q.Do {
		case "get":
			fmt.Println(q.Claim, "none")
		case "lock", "elect":
			claims[q.Claim] = make(chan string)
			go hold(client, q, claims[q.Claim])
		default:
			claims[q.Claim] <- q.Do
		}
	}
}

func hold(client *sdk.Client, q request, requests <-chan string) {
	ctx := context.Background()
	session, err := client.NewSession(ctx, sdk.WithTTL(time.Duration(q.TTLMs)*time.Millisecond))
	check(err)
	var held grant
	var release func(context.Context) error
	if q.Do == "lock" {
		lock, err := session.Lock(ctx, q.Name)
		check(err)
		held, release = lock, lock.Unlock
	} else {
		leader, err := session.Campaign(ctx, q.Name, nil)
		check(err)
		held, release = leader, leader.Resign
	}
	fmt.Println(q.Claim, "granted", held.Token())
	for do := range requests {
		switch {
		case do == "release" && release(ctx) != nil:
			fmt.Println(q.Claim, "Lost")
		case do == "release":
			fmt.Println(q.Claim, "released")
		case held.Err() != nil:
			fmt.Println(q.Claim, 0)
		default:
			fmt.Println(q.Claim, q.TTLMs)
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
