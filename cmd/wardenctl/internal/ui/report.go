package ui

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/invisible"
	"warden/internal/lazy"
	"warden/internal/pasted"
)

// Exit codes.
const (
	ExitDone    = 0
	ExitFailed  = 1
	ExitUsage   = 2
	exitRefused = 3
)

// Several is the error of a command with several targets. It holds one error per failed target.
type Several []error

func (s Several) Error() string { return errors.Join(s...).Error() }

// Join combines the errors into one. It returns nil if there are none.
func Join(errs ...error) error {
	var all Several
	for _, err := range errs {
		if many, ok := errors.AsType[Several](err); ok {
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

// WithExit overrides the exit code that the error's code would give.
func WithExit(err error, exit int) error { return exitError{err, exit} }

type exitError struct {
	error
	exit int
}

func (e exitError) Unwrap() error { return e.error }

// Report prints err and returns the exit code. An error without a Warden code is taken to come from
// the command-line parser.
func Report(stderr io.Writer, cmd *cobra.Command, err error) int {
	if err == nil {
		return ExitDone
	}
	if status, ok := errors.AsType[CommandStatus](err); ok {
		return int(status)
	}
	if many, ok := errors.AsType[Several](err); ok {
		exit := ExitFailed
		for _, e := range many {
			exit = max(exit, Report(stderr, cmd, e))
		}
		return exit
	}
	if _, ok := errors.AsType[*warden.Error](err); !ok {
		err = opt.Usage(cmd, "%w", err)
	}
	code := warden.CodeOf(err)
	fmt.Fprintf(stderr, "wardenctl: error: %s [%s]\n", Redact(Clean(invisible.Explain(err.Error()))), Clean(string(code)))
	if hint := warden.HintOf(err); hint != "" {
		fmt.Fprintf(stderr, "wardenctl: hint: %s\n", Redact(Clean(hint)))
	}
	if forced, ok := errors.AsType[exitError](err); ok {
		return forced.exit
	}
	switch {
	case code == warden.CodeUsage:
		return ExitUsage
	case code.Refusal():
		return exitRefused
	}
	return ExitFailed
}

var SecretText = lazy.Regexp(pasted.SecretPrefix + `[0-9A-Za-z-]+`)

// Redact removes join tokens, invitations, unlock keys and shares from a message, because a user
// may have typed one in place of a name. It keeps their fixed prefix.
func Redact(s string) string {
	return SecretText().ReplaceAllStringFunc(s, func(found string) string {
		kind, rest, _ := strings.Cut(found, "-")
		if rest == "1-" {
			return found
		}
		return kind + "-REDACTED"
	})
}

// CommandStatus is the exit code of a command in a task. As an error, it becomes wardenctl's exit
// code and prints nothing.
type CommandStatus int

func (s CommandStatus) Error() string { return fmt.Sprintf("exit code %d", int(s)) }
