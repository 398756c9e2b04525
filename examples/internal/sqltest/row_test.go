package sqltest

import (
	"bufio"
	"database/sql"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// The database calls of a transfer, counted from 1, are two claims, a commit, two reads, two writes and a commit.
const (
	claimCommitCall = 3
	firstWriteCall  = 6
	writeCommitCall = 8
)

func TestRowRecipeRejectsPausedHolderInPostgres(t *testing.T) {
	tier.Require(t, tier.SQL, "waits for sessions to expire")
	t.Parallel()
	server := startPostgres(t)
	database := server.newDatabase(t)
	checkRowRecipe(t, openDB(t, "pgx", server.DSN("app", database)), recipeFromDocs(t, "def add(db"),
		"PGHOST="+server.Dir, "PGUSER=app", "PGDATABASE="+database)
}

func TestRowRecipeRejectsPausedHolderInMySQL(t *testing.T) {
	t.Parallel()
	socket, dsn := startMariaDB(t)
	recipe := strings.Replace(recipeFromDocs(t, "def add(db"), "ON CONFLICT (id) DO UPDATE SET", "ON DUPLICATE KEY UPDATE", 1)
	checkRowRecipe(t, openDB(t, "mysql", dsn), recipe, "MYSQL_SOCKET="+socket)
}

// checkRowRecipe pauses a transfer of 5 before each of its database calls, until a successor deposits 10 into the transfer's target.
// Each transfer has two accounts of its own, which do not exist at first.
func checkRowRecipe(t *testing.T, db *sql.DB, recipe string, env ...string) {
	programs.Require(t, "python3-psycopg", "python3-pymysql")
	execAll(t, db, recipeFromDocs(t, "CREATE TABLE accounts"))
	env = append(env, "PYTHONPATH=../../../clients/python", "CONCH_ENDPOINTS="+startConch(t, buildConch(t)))
	balances := func(source int) [2]int {
		const query = "SELECT COALESCE(SUM(balance), 0) FROM accounts WHERE id = %d"
		return [2]int{queryInt(t, db, fmt.Sprintf(query, source)), queryInt(t, db, fmt.Sprintf(query, source+1))}
	}
	pauseTransfer := func(recipe string, source, call int) *rowHolder {
		h := startRowHolder(t, env, recipe, fmt.Sprintf(`{"%d": -5, "%d": 5}`, source, source+1), call)
		h.awaitLine("pausing")
		return h
	}
	// overtake returns the output of a paused transfer. A transfer that is about to commit blocks its successor.
	overtake := func(paused *rowHolder, source, call int) string {
		successor := startRowHolder(t, env, recipe, fmt.Sprintf(`{"%d": 10}`, source+1), 0)
		if call == claimCommitCall || call == writeCommitCall {
			successor.awaitLine("holding")
			defer successor.awaitLine("written")
		} else {
			successor.awaitLine("written")
		}
		return paused.resume()
	}

	const uncheckedSource = 100
	unchecked := pauseTransfer(strings.Replace(recipe, " AND token = %(token)s", "", 1), uncheckedSource, firstWriteCall)
	transfers := map[int]*rowHolder{}
	for call := 1; call <= writeCommitCall; call++ {
		transfers[call] = pauseTransfer(recipe, 10*call, call)
	}
	for call := 1; call <= writeCommitCall; call++ {
		output, want := overtake(transfers[call], 10*call, call), [2]int{0, 10}
		switch written := strings.Contains(output, "written\n"); {
		case written && (call == claimCommitCall || call == writeCommitCall):
			want = [2]int{-5, 15}
		case !strings.Contains(output, "has a newer holder"):
			t.Errorf("a holder that was paused before call %d printed %q, want a rejection", call, output)
		}
		if got := balances(10 * call); got != want {
			t.Errorf("after a pause before call %d, the balances are %v, want %v", call, got, want)
		}
	}
	overtake(unchecked, uncheckedSource, firstWriteCall)
	if got, want := balances(uncheckedSource), [2]int{-5, 5}; got != want {
		t.Errorf("without the check of the token, the balances are %v, want %v, which shows the lost deposit", got, want)
	}
	startRowHolder(t, env, recipe, `{"11": 0}`, 0).awaitLine("written") // A write that changes nothing is not stale.
}

// rowHolder is a process of testdata/row_holder.py.
type rowHolder struct {
	t      *testing.T
	cmd    *exec.Cmd
	output *bufio.Reader
}

func startRowHolder(t *testing.T, env []string, recipe, amounts string, pauseBeforeCall int) *rowHolder {
	t.Helper()
	cmd := exec.Command("python3", "-B", "testdata/row_holder.py", recipe, amounts, fmt.Sprint(pauseBeforeCall))
	cmd.Env = append(os.Environ(), env...)
	output, err := cmd.StdoutPipe()
	requireNoError(t, err)
	cmd.Stderr = cmd.Stdout
	startInBackground(t, cmd, nil)
	return &rowHolder{t, cmd, bufio.NewReader(output)}
}

func (h *rowHolder) awaitLine(want string) {
	h.t.Helper()
	for printed := ""; ; {
		line, err := h.output.ReadString('\n')
		if line == want+"\n" {
			return
		}
		printed += line
		if err != nil {
			h.t.Fatalf("the holder ended with the output %q, want the line %q", printed, want)
		}
	}
}

// resume continues the process, and returns the rest of its output.
func (h *rowHolder) resume() string {
	h.t.Helper()
	requireNoError(h.t, h.cmd.Process.Signal(syscall.SIGCONT))
	rest, err := io.ReadAll(h.output)
	requireNoError(h.t, err)
	return string(rest)
}
