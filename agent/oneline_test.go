package agent_test

import (
	"errors"
	"strings"
	"testing"

	"warden"
	"warden/agent"
)

// Joined errors contain line breaks, which would make managers refuse the node's whole description.
// OneLine must remove them.
func TestOneLine(t *testing.T) {
	for _, why := range []string{errors.Join(errors.New("not supported"), errors.New("not permitted")).Error(), strings.Repeat("ä", warden.LabelValueMax), "a\xffb\tc"} {
		if err := warden.CheckText("the reason", agent.OneLine(why), warden.LabelValueMax); err != nil || agent.OneLine(why) == "" {
			t.Errorf("OneLine(%.40q) = %.40q, %v", why, agent.OneLine(why), err)
		}
	}
}
