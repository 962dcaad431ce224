package api

import (
	"strconv"

	"warden"
)

// MTUOption is Docker's option for the MTU of a network.
const MTUOption = "com.docker.network.driver.mtu"

// MinMTU is the smallest MTU of a network. Tunnels have it on a link of 1280 bytes.
const MinMTU = 1200

// ParseMTU parses the value of MTUOption. All replicas use it, so a change needs a new apply
// version. Errors: CodeInvalid, with the result 0.
func ParseMTU(text string) (uint32, error) {
	mtu, err := strconv.ParseUint(text, 10, 16)
	if err != nil || mtu < MinMTU {
		return 0, warden.Errorf(warden.CodeInvalid, "", "the MTU %q is not a number from %d to 65535", warden.Clip(text), MinMTU)
	}
	return uint32(mtu), nil
}
