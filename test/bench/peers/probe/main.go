// Command probe is what the containers of a measurement run: it says that it runs, by a connection,
// and ends with it or with SIGTERM. It first reads the files that the variable READ lists.
package main

import (
	"io"
	"net"
	"os"
	"strings"
)

func main() {
	for path := range strings.FieldsSeq(os.Getenv("READ")) {
		if _, err := os.ReadFile(path); err != nil {
			os.Stderr.WriteString(err.Error() + "\n")
			os.Exit(1)
		}
	}
	c, err := net.Dial("tcp", os.Getenv("PROBE"))
	if err != nil {
		os.Stderr.WriteString(err.Error() + "\n")
		os.Exit(1)
	}
	io.Copy(io.Discard, c)
}
