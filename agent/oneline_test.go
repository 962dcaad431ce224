package agent_test

import (
	"errors"
	"strings"
	"testing"

	"warden"
	"warden/agent"
)

// TestOneLine: joined errors have line breaks, for which managers refuse all that a node says of itself.
func TestOneLine(t *testing.T) {
	for _, why := range []string{errors.Join(errors.New("not supported"), errors.New("not permitted")).Error(), strings.Repeat("ä", warden.LabelValueMax), "a\xffb\tc"} {
		if err := warden.CheckText("the reason", agent.OneLine(why), warden.LabelValueMax); err != nil || agent.OneLine(why) == "" {
			t.Errorf("OneLine(%.40q) = %.40q, %v", why, agent.OneLine(why), err)
		}
	}
}
