// Package agetest makes age keys for tests.
package agetest

import "filippo.io/age"

// ClassicKey returns a new X25519 key, as the age-keygen of Debian 12 makes it.
func ClassicKey() (*age.X25519Identity, error) {
	//lint:ignore SA1019 Users bring such keys, although they are not post-quantum.
	return age.GenerateX25519Identity()
}
