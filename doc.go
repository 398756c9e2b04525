// Package conch is the root of Conch, a distributed lock service.
//
// There is no code here. Applications import package sdk, and resources that check
// fencing tokens import sdk/fence; cmd/conch is the server and the command line.
// README.md shows how to begin, ARCHITECTURE.md where everything is. The tests in
// testkit/archtest enforce the rules that span packages.
package conch
