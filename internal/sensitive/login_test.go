package sensitive_test

import (
	"bytes"
	"testing"

	"warden/internal/sensitive"
)

func TestLoginIsReadAsItWasWritten(t *testing.T) {
	value := sensitive.New(sensitive.FormatLogin("ci", []byte("a:b")))
	l, err := sensitive.ParseLogin(value)
	value.Wipe()
	if err != nil || l.User != "ci" {
		t.Errorf("ParseLogin(ci:a:b) = %q, %v", l.User, err)
	}
	if err := l.Password.Use(func(b []byte) error {
		if !bytes.Equal(b, []byte("a:b")) {
			t.Errorf("the password is %q, want a:b", b)
		}
		return nil
	}); err != nil {
		t.Errorf("the password went with the value: %v", err)
	}
	if l, err := sensitive.ParseLogin(value); err == nil || l.User != "" {
		t.Errorf("ParseLogin of what was wiped = %q, %v", l.User, err)
	}
}
