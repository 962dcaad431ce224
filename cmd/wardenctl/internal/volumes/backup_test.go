package volumes

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"warden/internal/running/volumelabel"
)

// onlyLabel is a recipient that writes nothing but a label into the header.
type onlyLabel volumelabel.Label

func (l onlyLabel) Wrap([]byte) ([]*age.Stanza, error) {
	return []*age.Stanza{volumelabel.Label(l).Stanza()}, nil
}

func TestWhichArchivesAreKept(t *testing.T) {
	archive := func(change func(*onlyLabel)) []byte {
		label := onlyLabel{Source: "f1", Volume: "data", Zone: "z", Cluster: "c1", Slot: "db.1"}
		change(&label)
		var b bytes.Buffer
		if _, err := age.Encrypt(&b, label); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	tonight := archive(func(l *onlyLabel) { l.Time = time.Now() })
	nameless := archive(func(l *onlyLabel) { *l = onlyLabel{Source: "f1"} })
	unknown := archive(func(l *onlyLabel) { l.Source = "" })
	for _, c := range []struct {
		old, next []byte
		want      string
	}{
		{archive(func(*onlyLabel) {}), tonight, ""},
		{nameless, tonight, ""},
		{tonight, nameless, ""},
		{archive(func(l *onlyLabel) { l.Source = "f0" }), tonight, "another folder"},
		{archive(func(l *onlyLabel) { l.Volume = "logs" }), tonight, "from volume logs, and the new one is from volume data"},
		{archive(func(l *onlyLabel) { l.Slot = "db.2" }), tonight, "of slot db.2"},
		{archive(func(l *onlyLabel) { l.Zone = "y" }), tonight, "in zone y"},
		{archive(func(l *onlyLabel) { l.Cluster = "c2" }), tonight, "of cluster c2"},
		{unknown, unknown, "do not show"},
		{tonight[:60], tonight, "do not show"},
		{[]byte("a letter"), tonight, "do not show"},
	} {
		if got := whyKeep(bytes.NewReader(c.old), bytes.NewReader(c.next)); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("whyKeep(%q, %q) = %q, want %q", c.old, c.next, got, c.want)
		}
	}
}
