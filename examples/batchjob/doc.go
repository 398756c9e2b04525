// Batchjob adds order files to a ledger, one file at a time. You can start any number of runners. A Conch lock lets only
// one runner work on the ledger, and the ledger uses fencing tokens to reject a runner that has lost the lock.
//
// The batch directory contains:
//
//	inbox/       incoming files of orders, in CSV: day,customer,cents
//	done/        files that have been processed
//	ledger.csv   the totals per day and customer, and the fencing token
//	             with which each file was processed
//
// Each runner repeats these steps until the inbox is empty:
//
//  1. It acquires the lock, and receives a fencing token.
//  2. It advances the fence: it stores its token in the ledger, so that earlier holders can no longer write.
//  3. It reads the ledger and the first file in the inbox, and computes the new totals.
//  4. It writes the new ledger, including its token, with one atomic rename.
//     The write is rejected if the ledger already has a higher token.
//  5. It moves the file to done/ and releases the lock.
//
// If a runner dies after step 4, a processed file stays in the inbox. The next runner finds that file in the ledger, and only moves
// it. A runner that loses the lock during a long pause either notices and writes nothing, or is rejected in step 2 or 4.
package main
