// Command comments checks that no comment ends beyond column 100, and with -w rewraps the comments
// that do.
//
//	comments [-w] [PATH...]
//
// The command reads the Go, protobuf, shell, make, systemd and testscript files that git knows or
// would add below each PATH. It leaves out generated files. It exits 1 if a comment is too wide.
package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"
)

func main() {
	write := flag.Bool("w", false, "rewrap the comments that are too wide")
	flag.Parse()
	if err := run(*write, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "comments:", err)
		os.Exit(1)
	}
}

func run(write bool, paths []string) error {
	git := exec.Command("git", append([]string{"ls-files", "-z", "-co", "--exclude-standard", "--"}, paths...)...)
	git.Stderr = os.Stderr
	names, err := git.Output()
	if err != nil {
		return fmt.Errorf("listing the files: %w", err)
	}
	count := 0
	for name := range strings.SplitSeq(string(names), "\x00") {
		lang := languageOf(name)
		if lang == nil {
			continue
		}
		src, err := os.ReadFile(name)
		if errors.Is(err, fs.ErrNotExist) || bytes.HasPrefix(src, []byte("// Code generated ")) {
			continue
		}
		if err != nil {
			return err
		}
		if write && len(tooWide(lang, string(src))) > 0 {
			wrapped, err := rewrap(lang, string(src))
			if err != nil {
				return fmt.Errorf("rewrapping %s: %w", name, err)
			}
			src = []byte(wrapped)
			if err := os.WriteFile(name, src, 0); err != nil {
				return err
			}
		}
		for _, c := range tooWide(lang, string(src)) {
			fmt.Printf("%s:%d: the comment ends beyond column %d\n", name, c.line+1, widthMax)
			count++
		}
	}
	if count > 0 {
		return fmt.Errorf("%d lines are too wide; `make format` rewraps all but indented examples", count)
	}
	return nil
}
