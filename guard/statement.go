package guard

import (
	"bytes"
	"crypto/ed25519"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

// NonceBytes is the length of the random number that makes a statement fresh.
const NonceBytes = 32

// Attest signs a node's statement with each key, because the node cannot know which key the
// verifier's charter names. Errors: CodeInvalid.
func (k *Keys) Attest(s *api.NodeStatement) (*api.SignedStatement, error) {
	if len(s.GetNonce()) != NonceBytes {
		return nil, invalid("the nonce must have %d bytes", NonceBytes)
	}
	body, err := proto.Marshal(s)
	if err != nil {
		return nil, invalid("the statement cannot be encoded: %w", err)
	}
	signed := &api.SignedStatement{Body: body}
	for _, z := range k.all {
		if err := z.signing(func(key ed25519.PrivateKey) { signed.Signatures = append(signed.Signatures, ed25519.Sign(key, body)) }); err != nil {
			return nil, err
		}
	}
	return signed, nil
}

// Statement returns what a holder of the charter's zone key has stated in answer to the nonce. The
// charter must have an entry. Errors: CodeUnauthentic.
func (c *Charter) Statement(signed *api.SignedStatement, nonce []byte) (*api.NodeStatement, error) {
	key := c.rules.GetKey()
	valid := func(sig []byte) bool { return ed25519.Verify(key.GetVerifying(), signed.GetBody(), sig) }
	if len(signed.GetSignatures()) > keysMax || !slices.ContainsFunc(signed.GetSignatures(), valid) {
		return nil, unauthentic("the answer is not signed with zone key %s", KeyID(key))
	}
	s := &api.NodeStatement{}
	if proto.Unmarshal(signed.GetBody(), s) != nil || s.Zone != c.zone || !bytes.Equal(s.Nonce, nonce) {
		return nil, unauthentic("the answer belongs to another request")
	}
	return s, nil
}
