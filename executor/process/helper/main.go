// Command helper contains only the parts of warden that a task needs: its supervisor and its init,
// or the gate of its container.
// It starts four times as fast as the daemon's binary. The build embeds it in the daemon, which
// runs it from memory (see process.Self). It is not meant to be run by hand.
package main

import (
	"fmt"
	"os"

	"warden/executor/internal/gate"
	"warden/executor/process"
)

func main() {
	if process.Main(os.Args) || gate.Main(os.Args) {
		return
	}
	fmt.Fprintln(os.Stderr, "this program is internal to warden and cannot be run by hand")
	os.Exit(2)
}
