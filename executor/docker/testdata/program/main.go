// Command program is the only file in a test image that is built FROM scratch. It prints the file
// that its argument names and exits with code 7.
package main

import (
	"fmt"
	"os"
)

func main() {
	b, err := os.ReadFile(os.Args[1])
	fmt.Println(string(b))
	if err != nil || os.Getpid() == 1 {
		fmt.Println(err)
		os.Exit(1)
	}
	os.Exit(7)
}
