// Command probe is what the containers of a measurement run: it says that it runs, by a connection,
// and ends with it or with SIGTERM. It first reads the files that the variable READ lists.
//
// If the variable LISTEN has an address, the probe is a server instead. It sends each caller one
// line with the variable ANSWER.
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
	if address := os.Getenv("LISTEN"); address != "" {
		os.Stderr.WriteString(serve(address).Error() + "\n")
		os.Exit(1)
	}
	c, err := net.Dial("tcp", os.Getenv("PROBE"))
	if err != nil {
		os.Stderr.WriteString(err.Error() + "\n")
		os.Exit(1)
	}
	io.Copy(io.Discard, c)
}

// serve returns only after an error.
func serve(address string) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	for {
		c, err := listener.Accept()
		if err != nil {
			return err
		}
		io.WriteString(c, os.Getenv("ANSWER")+"\n")
		c.Close()
	}
}
