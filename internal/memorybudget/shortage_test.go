package memorybudget

import "testing"

func TestShortageMessageNamesLargestConsumersAndTheirRemedy(t *testing.T) {
	const start = "node n2 is close to its memory limit: writes that add data are rejected until memory is available. "
	usage := Usage{200 * mib, 230 * mib}
	for want, s := range map[string]Shortage{
		"Give the nodes more memory": {},
		"The node uses 200.0 MiB of 230.0 MiB. Largest consumers: 4096 client connections (about 192.0 MiB). Give the nodes more memory, or close unused clients": {
			Usage: usage, Connections: 4096, Keys: 1000,
		},
		"The node uses 200.0 MiB of 230.0 MiB. Largest consumers: keys (80.0 MiB of data), other cells (20.0 MiB of data), history (9.0 MiB of data). Give the nodes more memory, or delete keys and then run conch kv compact": {
			Usage: usage, Keys: 80 * mib, History: 9 * mib, Locks: 5 * mib, OtherCells: 20 * mib, Connections: 3,
		},
	} {
		s.Node = "n2"
		if got := s.Message(); got != start+want {
			t.Errorf("the message is\n%s\nwant\n%s", got, start+want)
		}
	}
}
