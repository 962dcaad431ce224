package fingerprint

import (
	"bytes"
	"testing"

	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func TestAValueIsRecognisedHoweverItWasSaved(t *testing.T) {
	for _, c := range []struct {
		stolen, offered string
		same            bool
	}{
		{"hunter2\n", "hunter2", true},
		{"hunter2\n", " hunter2\r\n", true},
		{"hunter2\n", "\xef\xbb\xbfhunter2\n", true},
		{"ab\n", "\xff\xfea\x00b\x00\r\x00\n\x00", true},
		{"one\ntwo\n", "one\r\ntwo\r\n", true},
		{"\x80\x81", "\x80\x81", true},
		{"hunter2", "Hunter2", false},
		{"hunter 2", "hunter2", false},
		{"\x80\x81", "\x80\x82", false},
	} {
		offered := []byte(c.offered)
		if got := bytes.Equal(digestOf([]byte(c.stolen)), digestOf(offered)); got != c.same {
			t.Errorf("digestOf(%q) == digestOf(%q) is %t, want %t", c.stolen, c.offered, got, c.same)
		}
		if string(offered) != c.offered {
			t.Errorf("digestOf(%q) has changed its argument", c.offered)
		}
	}
}
