package e2e

import "net/http"

// useVersion160Features uses what version 1.6.0 added.
func (u *scriptUser) useVersion160Features() {
	u.failFirstAttempt("repeated", "--keep-stderr")
	u.runCommand("once run repeated -- false")
	u.runCommand("once run repeated --keep-stderr -- sh -c", "echo again >&2; exit 4")
	u.runCommand("jobs status repeated")
	u.runCommand("jobs rm repeated")

	u.runCommand("once named --cron @yearly --attempts 1 -- false")
	u.runCommand("jobs notify named -- sh -c", `echo "{\"job\": \"$CONCH_JOB\", \"state\": \"$CONCH_JOB_STATE\"}"`)
	u.runCommand("jobs rm named")

	request, err := http.NewRequestWithContext(u.t.Context(), "GET", "http://"+u.endpoint+"/keys/missing", nil)
	must(u.t, err)
	request.Header.Set("Conch-Missing-Status", "200")
	response, err := http.DefaultClient.Do(request)
	must(u.t, err)
	defer response.Body.Close()
	u.recordResult("GET a missing key with Conch-Missing-Status", response.StatusCode, nil, nil)
}
