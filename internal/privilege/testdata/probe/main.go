// Command probe gives up privileges, and prints what is left.
package main

import (
	"fmt"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"warden/internal/privilege"
	"warden/internal/seccomp"
)

func main() {
	if os.Args[1] == "jail" {
		jail(os.Args[2])
		return
	}
	if os.Args[1] == "without-prctl" {
		if err := seccomp.Install(seccomp.Deny(unix.EACCES, unix.SYS_PRCTL), 0); err != nil {
			log.Fatal(err)
		}
		fmt.Println(privilege.Keep(unix.CAP_KILL))
		fmt.Println(unix.Chroot("/"))
		return
	}
	keep(unix.CAP_CHOWN, unix.CAP_KILL)
	keep(unix.CAP_KILL, unix.CAP_SYS_ADMIN)
}

// keep prints one line if all threads have the same capabilities after Keep.
func keep(capabilities ...int) {
	if err := privilege.Keep(capabilities...); err != nil {
		log.Fatal(err)
	}
	var lines []string
	threads, _ := filepath.Glob("/proc/self/task/*/status")
	for _, path := range threads {
		status, _ := os.ReadFile(path)
		var words []string
		for _, m := range regexp.MustCompile(`(CapPrm|CapEff|CapBnd):\s0*(\w+)`).FindAllStringSubmatch(string(status), -1) {
			words = append(words, m[1:]...)
		}
		lines = append(lines, strings.Join(words, " "))
	}
	fmt.Println(strings.Join(slices.Compact(lines), "\n"))
}
