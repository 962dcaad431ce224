package secrets

import (
	"bytes"
	"encoding/asn1"

	"warden"
	"warden/api"
	"warden/control/internal/lookup"
	"warden/internal/lazy"
	"warden/store"
)

// This file keeps random values out of the secrets that hold keys and certificates.

// clientsRandom matches the random values that `node rm --rotate` sends, in every release.
var clientsRandom = lazy.Regexp(`^[A-Za-z0-9_-]{42}[AEIMQUYcgkosw048]$`)

// keepForm refuses a random value for a secret that holds PEM or a keystore. New tasks could not
// read that value, and the old tasks would keep running with the old key.
func keepForm(v *store.View, op string, s *api.Secret, r *api.RotateSecretRequest) error {
	if s.Config || s.Guarded || s.Recipe != nil || s.CurrentVersion == 0 || r.Generate == nil && !clientsRandom().Match(r.Data) {
		return nil
	}
	value, err := lookup.StoredValue(v, v.SecretVersion(s.Id, s.CurrentVersion))
	defer clear(value)
	// A value that cannot be opened is of no use to tasks, so anything may replace it.
	if form := formOf(value); err == nil && form != "" {
		return warden.Hint(warden.Errorf(warden.CodeDenied, op, "it holds %s, so programs could not read a random value", form),
			"get a new key or certificate, and supply it instead of a random value")
	}
	return nil
}

// formOf names the format of a key, a certificate or a keystore. It returns "" for other values.
// It makes no copy of the value.
func formOf(value []byte) string {
	has := func(text string) bool { return bytes.Contains(value, []byte(text)) }
	begins := func(text string) bool { return bytes.HasPrefix(value, []byte(text)) }
	switch {
	case has("-----BEGIN "), has("-\x00-\x00B\x00E\x00G\x00I\x00N\x00 "), begins("LS0tLS1CRUdJTi"):
		// UTF-8, UTF-16, base64
		return "a key or certificate in PEM"
	case begins("\xfe\xed\xfe\xed"), begins("\xce\xce\xce\xce"): // JKS, JCEKS
		return "a Java keystore"
	case begins("\x30\x80\x02\x01\x03"), isSequence(value):
		// PKCS #12 may have an indefinite length.
		return "a PKCS #12 keystore, or a key or certificate in DER"
	}
	return ""
}

// isSequence reports whether the value is one DER sequence that begins as keys and certificates do.
func isSequence(value []byte) bool {
	var members []asn1.RawValue
	rest, err := asn1.Unmarshal(value, &members)
	return err == nil && len(rest) == 0 && len(members) > 1 && (members[0].Tag == asn1.TagInteger || members[0].Tag == asn1.TagSequence)
}
