package main

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/internal/pasted"
)

// Exit codes.
const (
	exitDone    = 0
	exitFailed  = 1
	exitUsage   = 2
	exitRefused = 3
)

// several is the error of a command with several targets. It holds one error per failed target.
type several []error

func (s several) Error() string { return errors.Join(s...).Error() }

// join combines the errors into one. It returns nil if there are none.
func join(errs ...error) error {
	var all several
	for _, err := range errs {
		if many, ok := errors.AsType[several](err); ok {
			all = append(all, many...)
		} else if err != nil {
			all = append(all, err)
		}
	}
	if len(all) == 1 {
		return all[0]
	}
	if len(all) > 1 {
		return all
	}
	return nil
}

// exitError overrides the exit code that its error's code would give.
type exitError struct {
	error
	exit int
}

func (e exitError) Unwrap() error { return e.error }

// report prints err and returns the exit code. An error without a Warden code is taken to come from
// the command-line parser.
func report(stderr io.Writer, cmd *cobra.Command, err error) int {
	if err == nil {
		return exitDone
	}
	if status, ok := errors.AsType[commandStatus](err); ok {
		return int(status)
	}
	if many, ok := errors.AsType[several](err); ok {
		exit := exitFailed
		for _, e := range many {
			exit = max(exit, report(stderr, cmd, e))
		}
		return exit
	}
	if _, ok := errors.AsType[*warden.Error](err); !ok {
		err = usage(cmd, "%w", err)
	}
	code := warden.CodeOf(err)
	fmt.Fprintf(stderr, "wardenctl: error: %s [%s]\n", redact(clean(err.Error())), clean(string(code)))
	if hint := warden.HintOf(err); hint != "" {
		fmt.Fprintf(stderr, "wardenctl: hint: %s\n", redact(clean(hint)))
	}
	if forced, ok := errors.AsType[exitError](err); ok {
		return forced.exit
	}
	switch {
	case code == warden.CodeUsage:
		return exitUsage
	case code.Refusal():
		return exitRefused
	}
	return exitFailed
}

var secretText = regexp.MustCompile(pasted.SecretPrefix + `[0-9A-Za-z-]+`)

// redact removes join tokens, invitations, unlock keys and shares from a message, because a user
// may have typed one in place of a name. It keeps their fixed prefix.
func redact(s string) string {
	return secretText.ReplaceAllStringFunc(s, func(found string) string {
		kind, rest, _ := strings.Cut(found, "-")
		if rest == "1-" {
			return found
		}
		return kind + "-REDACTED"
	})
}
