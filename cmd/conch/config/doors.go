package config

// NoCell closes a door.
const NoCell = "none"

// onlyCell is the name of the cell that a cluster has.
const onlyCell = "default"

// Doors name the cell that the clients of each other system see. A door is closed while its name is empty or [NoCell].
type Doors struct{ ZooKeeper, Redis, Consul string }

// Opens reports whether a setting of [Doors] opens its door.
func Opens(cell string) bool { return cell != "" && cell != NoCell }

// Check refuses the name of a cell that does not exist.
func (d Doors) Check() error {
	for _, door := range [][2]string{{KeyZooKeeperCell, d.ZooKeeper}, {KeyRedisCell, d.Redis}, {KeyConsulCell, d.Consul}} {
		if Opens(door[1]) && door[1] != onlyCell {
			return refuse(door[0], door[1], "there is no such cell: %s opens the door, and %s closes it", onlyCell, NoCell)
		}
	}
	return nil
}
