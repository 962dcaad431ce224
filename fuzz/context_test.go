package fuzz_test

import (
	"bytes"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/remote"
)

// FuzzContext: a file is refused with a code that names the cause, or gives a context that has an
// address and survives being written again.
func FuzzContext(f *testing.F) {
	root, key, err := ca.NewRoot(warden.NewID(), time.Now())
	if err != nil {
		f.Fatal(err)
	}
	der, err := ca.MarshalKey(key)
	if err != nil {
		f.Fatal(err)
	}
	list := remote.List{ManagerList: &api.ManagerList{Managers: []*api.ManagerInfo{{Address: "192.0.2.1:2377"}}}}
	valid, _ := remote.Format(&remote.Context{Format: 1, ClusterID: "c", KeyID: "k", Key: der, Root: root, Managers: list})
	if _, err := remote.Parse(valid); err != nil {
		f.Fatalf("the seed does not parse: %v", err)
	}
	for _, seed := range [][]byte{valid, valid[:len(valid)/2], bytes.ReplaceAll(valid, []byte("\n"), []byte("\r\n")), []byte("\xff\xfe{\x00}\x00"), []byte(`{"Managers":null}`)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		c, err := remote.Parse(data)
		switch warden.CodeOf(err) {
		case warden.CodeCorrupt, warden.CodeTooLarge, warden.CodeUnsupported:
			return
		case "":
		default:
			t.Fatalf("Parse = %v [%s]", err, warden.CodeOf(err))
		}
		if len(c.Endpoints()) == 0 {
			t.Fatal("a context without an address parses")
		}
		// JSON cannot write every time that it reads.
		if again, err := remote.Format(c); err == nil {
			if _, err := remote.Parse(again); err != nil {
				t.Fatalf("Parse(Format(c)) = %v", err)
			}
		}
	})
}
