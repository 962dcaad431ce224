package sensitive

import (
	"bytes"
	"slices"
)

// Login is a user name and password for an image registry. The zero value means anonymous access.
type Login struct {
	User     string
	Password Bytes
}

// FormatLogin encodes a login as the value of a secret. user must not contain a colon. It is the
// inverse of ParseLogin.
func FormatLogin(user string, password []byte) []byte {
	return slices.Concat([]byte(user), []byte(":"), password)
}

// ParseLogin decodes a login from the value of a secret, and copies the password. It fails only if
// value.Use fails.
func ParseLogin(value Bytes) (l Login, err error) {
	err = value.Use(func(b []byte) error {
		user, password, _ := bytes.Cut(b, []byte(":"))
		l = Login{string(user), New(bytes.Clone(password))}
		return nil
	})
	return l, err
}
