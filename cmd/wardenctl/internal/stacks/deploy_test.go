package stacks

import (
	"io"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/cmd/wardenctl/internal/cli"
	"warden/stack"
	"warden/stack/compose"
	"warden/test/ptytest"
)

type writerFunc func(text string)

func (f writerFunc) Write(b []byte) (int, error) {
	f(string(b))
	return len(b), nil
}

func TestTheQuestionAboutACutSecretPausesTheDeadline(t *testing.T) {
	user, program := ptytest.Open(t)
	c := cli.New(program, io.Discard, nil)
	c.Timeout = time.Hour
	ctx, cancel := c.WithPauses(t.Context())
	defer cancel()
	c.Stderr = writerFunc(func(text string) {
		if !strings.Contains(text, "[y/N]") {
			return
		}
		if _, runs := ctx.Deadline(); runs {
			t.Error("the deadline runs during the question")
		}
		io.WriteString(user, "n\n")
	})
	plan := &stack.Plan{Problems: stack.Problems([]compose.Problem{{Text: "the secret is cut", Warning: true, Confirm: true}})}
	if err := (&stackDeploy{c: c}).deploy(ctx, nil, &compose.Stack{Name: "app"}, plan); warden.CodeOf(err) != warden.CodeDenied {
		t.Errorf("deploy() after the answer n = %v, want the code denied", err)
	}
	if _, runs := ctx.Deadline(); !runs {
		t.Error("the deadline is still paused after the answer")
	}
}
