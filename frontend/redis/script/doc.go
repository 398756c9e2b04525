// Package script runs the Lua scripts of Redis clients in gopher-lua, with limits on time and memory.
//
// gopher-lua has neither limit, so this package adds them:
//
//   - Time. The interpreter polls its context before each instruction, and the context checks the clock. No library function
//     runs for long: string patterns and sorting, which cannot be interrupted, are not provided.
//   - Memory. Before a script is compiled, every construct that allocates is wrapped in a call to a guard function, which
//     charges the worst-case size to the script's memory limit (guard.go). Library functions charge for their results.
//
// gopher-lua also differs from Lua 5.1, which Redis uses. The same pass over the syntax tree rewrites the constructs that
// gopher-lua compiles wrongly (workarounds.go), and this package has its own version of every library function that converts
// between strings and numbers. The tests of package redis compare random scripts with a real Redis. These differences remain:
//
//   - Global variables are allowed, and last for one run.
//   - In local f = function … end, f is the function itself, as with local function f.
//   - The length of a table with holes is the highest index of the list.
//   - The order of pairs, and of evaluation in one statement, is unspecified in Lua, and may differ from Redis.
//   - A table literal fails to compile if exactly 50, 100, … list items are directly followed by a named field or a final call.
//   - Negative zero may become 0.
//   - A fraction in a command's argument or a score has its shortest form, 0.1, where Redis 7.0 writes 0.10000000000000001.
//   - Runtime errors have another wording.
//
// Each execution has its own interpreter, so no state is shared between executions. A script's only access to the outside is the
// function behind redis.call, which must not block.
package script
