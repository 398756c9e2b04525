// Package page serves the page that a node shows in a browser, and the stream of changes that it
// lives on.
//
// A tab has one stream, for what is on its screen ([Request]): a view, its order, a search, and
// which rows. At most four times a second the node takes a picture of that and sends what differs
// from the last one. The stream consists of server-sent events, but is asked for with POST and read
// with fetch, because a browser sends no Authorization with an EventSource, and because the node
// refuses a POST from pages of other sites.
//
// The parts:
//
//   - [Page] serves the files and the streams (page.go, stream.go), and knows what was sent to a
//     tab (changes.go).
//   - catalogue has the locks, elections and sessions in the orders that are looked at, see package
//     ranking. It reads each thing again when an entry of the log has changed it. So neither a tab
//     nor a tick of its stream walks over the state. It exists while a tab is open. If reading
//     everything at first takes longer than a tick, the tab gets what was read so far.
//   - picture.go, details.go and rows.go say what a tab gets, look.go what needs attention, and past.go
//     what is usual and what was held last.
//
// The state belongs to the loop of the cell. All of catalogue runs there, in short steps; encoding
// and writing do not.
//
// The files for the browser are in the folder files. They are served as they are: there is no build
// step. See files/main.js for how they fit together.
package page
