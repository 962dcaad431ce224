package image

import (
	"encoding/hex"
	"errors"
	"hash"
	"io"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"warden"
)

// verifier is a reader that fails at EOF if the bytes do not match the wanted digest.
type verifier struct {
	io.ReadCloser
	sum  hash.Hash
	want v1.Hash
}

func verified(r io.ReadCloser, want v1.Hash) (io.ReadCloser, error) {
	sum, err := v1.Hasher(want.Algorithm)
	if err != nil {
		r.Close()
		return nil, warden.Recode(warden.CodeUnsupported, "", err)
	}
	return &verifier{r, sum, want}, nil
}

func (v *verifier) Read(b []byte) (int, error) {
	n, err := v.ReadCloser.Read(b)
	v.sum.Write(b[:n])
	if errors.Is(err, io.EOF) {
		if have := (v1.Hash{Algorithm: v.want.Algorithm, Hex: hexSum(v.sum)}); have != v.want {
			return n, warden.Errorf(warden.CodeCorrupt, "", "its bytes have the digest %s, not %s", have, v.want)
		}
	}
	return n, err
}

func hexSum(h hash.Hash) string { return hex.EncodeToString(h.Sum(nil)) }
