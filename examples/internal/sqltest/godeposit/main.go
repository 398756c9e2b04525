// Command godeposit is the client of the driver tests for Go. It reads a balance, waits for a line of input, and writes the sum.
//
//	godeposit DRIVER URL AMOUNT
package main

import (
	"bufio"
	"database/sql"
	"fmt"
	"log"
	"os"

	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: godeposit pgx|postgres URL AMOUNT")
	}
	if err := deposit(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		log.Fatal(err)
	}
}

func deposit(driver, url, amount string) error {
	db, err := sql.Open(driver, url)
	if err != nil {
		return err
	}
	defer db.Close()
	var balance int
	if err := db.QueryRow("SELECT balance FROM account").Scan(&balance); err != nil {
		return err
	}
	fmt.Println("read", balance)
	if _, err := bufio.NewReader(os.Stdin).ReadString('\n'); err != nil {
		return err
	}
	_, err = db.Exec("UPDATE account SET balance = $1::int + $2::int", balance, amount)
	return err
}
