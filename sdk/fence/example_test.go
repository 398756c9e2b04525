package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/fence"
)

func ExampleGuard_Do() {
	var guard fence.Guard
	write := func(token sdk.Token, what string) {
		err := guard.Do("report", token, func() error {
			fmt.Println("written:", what)
			return nil
		})
		if errors.Is(err, fence.ErrStale) {
			fmt.Println(err)
		}
	}
	write(41, "by the first holder")
	if err := guard.Check("report", 42); err != nil { // the second holder advances the fence before it reads
		fmt.Println(err)
	}
	write(41, "by the first, which was paused") // rejected
	write(42, "by the second holder")
	// Output:
	// written: by the first holder
	// fence: "report": token 41 is stale: 42 has been seen; nothing was written
	// written: by the second holder
}

// The check and the protected writes share one transaction. The holder has called Advance before.
func ExampleSQL_Check() {
	var db *sql.DB // opened elsewhere
	pay := func(ctx context.Context, token sdk.Token, account int, amount int64) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if err := (fence.SQL{}).Check(ctx, tx, "payouts", token); err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, `UPDATE accounts SET balance = balance + $1 WHERE id = $2`, amount, account); err != nil {
			return err
		}
		return tx.Commit()
	}
	_ = pay
}

// A new holder advances the fence before it reads the value that it will replace.
func ExampleSQL_Advance() {
	var db *sql.DB // opened elsewhere
	addInterest := func(ctx context.Context, token sdk.Token) error {
		if err := (fence.SQL{}).Advance(ctx, db, "payouts", token); err != nil {
			return err
		}
		var balance int64
		if err := db.QueryRowContext(ctx, `SELECT balance FROM accounts WHERE id = 1`).Scan(&balance); err != nil {
			return err
		}
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if err := (fence.SQL{}).Check(ctx, tx, "payouts", token); err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, `UPDATE accounts SET balance = $1 WHERE id = 1`, balance+balance/100); err != nil {
			return err
		}
		return tx.Commit()
	}
	_ = addInterest // pass it to Client.Do
}
