// Package webui serves a node's web UI and the stream that keeps it up to date.
//
// Each browser tab opens one stream for what is on its screen ([Request]): a view, an order, a search and a range of rows. At
// most four times a second, the node renders a frame of that data and sends the difference from the previous frame. The stream
// consists of server-sent events, but the browser requests it with POST and reads it with fetch: an EventSource cannot send an
// Authorization header, and the node rejects cross-site POST requests.
//
// The main parts:
//
//   - [UI] serves the static files and the streams (page.go, stream.go), and tracks what each tab has received (diff.go).
//   - The catalog keeps locks, elections and sessions in sorted lists (catalog.go, index.go), and rereads an object when a Raft
//     entry changes it. An update therefore never scans the state. The catalog exists only while it is in use. If the initial
//     scan takes longer than one update interval, the tab gets the objects read so far.
//   - views.go, details.go and rows.go define the data of each view. warnings.go and disconnected.go provide the catalog to the rules
//     that produce warnings. keyhistory.go finds the versions of a key. leaders.go merges a group of shards into one row.
//   - jobs.go sorts and filters the summaries of jobs, jobrows.go turns them into rows, and jobpause.go prepares a pause.
//
// The cell's event loop owns the state. All work on the catalog runs on that loop in short steps; encoding and writing do not.
//
// The browser's files are in the directory files, and are served without a build step. files/main.js explains their structure.
package webui
