package sensitive

import (
	"bytes"
	"slices"
)

// Login is a user of a registry of images, with the password. The zero value does not log in.
type Login struct {
	User     string
	Password Bytes
}

// FormatLogin returns the value of the secret that holds a login. A user has no colon. Inverse of ParseLogin.
func FormatLogin(user string, password []byte) []byte {
	return slices.Concat([]byte(user), []byte(":"), password)
}

// ParseLogin returns the login that is the value of a secret, with a copy of the password. Errors: that of Use.
func ParseLogin(value Bytes) (l Login, err error) {
	err = value.Use(func(b []byte) error {
		user, password, _ := bytes.Cut(b, []byte(":"))
		l = Login{string(user), New(bytes.Clone(password))}
		return nil
	})
	return l, err
}
