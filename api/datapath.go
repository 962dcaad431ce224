package api

import (
	"cmp"
	"fmt"

	"warden"
)

// DataPath is the first of two consecutive UDP ports at which nodes receive each other's traffic.
// A node listens on one of the ports, and on both while its tunnel key changes.
type DataPath uint32

// Bounds of a DataPath. Lower ports are reserved for well-known services.
const (
	dataPathMin = 1024
	dataPathMax = 1<<16 - 2
)

// DataPathOf converts the value of a data_path_port field to a DataPath. 0 means the default port.
func DataPathOf(port uint32) DataPath { return DataPath(cmp.Or(port, warden.TunnelPort)) }

// Ports returns the two ports.
func (p DataPath) Ports() [2]uint32 { return [2]uint32{uint32(p), uint32(p) + 1} }

// Has reports whether port is one of the two ports.
func (p DataPath) Has(port uint32) bool { return port == uint32(p) || port == uint32(p)+1 }

// String returns both ports, as in "51820 and 51821".
func (p DataPath) String() string { return fmt.Sprintf("%d and %d", uint32(p), uint32(p)+1) }

// Check returns a CodeInvalid error if the ports are out of range or include warden.PassPort.
func (p DataPath) Check() error {
	if p < dataPathMin || p > dataPathMax {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the data path port %d is out of range", uint32(p)),
			fmt.Sprintf("choose a port from %d to %d; the nodes also use the port after it", dataPathMin, dataPathMax))
	}
	if p.Has(warden.PassPort) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the data path would use UDP ports %s, but the nodes need port %d inside their tunnels", p, warden.PassPort),
			"choose another port")
	}
	return nil
}
