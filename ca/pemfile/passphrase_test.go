package pemfile_test

import (
	"testing"

	"warden/ca/pemfile"
)

// A key opens with the same text in another Unicode normal form, and with no other text.
func TestPassphraseInAnotherNormalForm(t *testing.T) {
	const composed, decomposed, fullWidth = "s\u00e9same", "se\u0301same", "\uff53\u00e9same"
	run := openssl(t)
	for _, encrypt := range []string{"pkey -in ec -aes256", "ec -in ec -aes128"} {
		for _, sealed := range []string{composed, decomposed} {
			file := []byte(run(encrypt + " -passout pass:" + sealed))
			for _, typed := range []string{composed, decomposed, fullWidth} {
				if _, err := pemfile.Key(file, given(typed)); err != nil {
					t.Errorf("Key(%s with %+q, %+q) = %v, want the key", encrypt, sealed, typed, err)
				}
			}
			_, err := pemfile.Key(file, given("s\u00e8same"))
			refused(t, err, "is wrong")
		}
	}
}
