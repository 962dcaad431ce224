// Package recipe checks the recipes of generated secrets, and makes values from them. A recipe is a
// length and an alphabet. Clients call ParseAlphabet. The leader calls Complete and Generate, and
// every replica calls Check.
package recipe

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"math/big"

	"warden"
	"warden/api"
)

const (
	// DefaultLength is the length of a value, unless its alphabet needs more for defaultBits.
	DefaultLength = 32
	// LengthMax is the maximum number of characters in a value.
	LengthMax = 4096

	bitsMin     = 64  // the least entropy of any value
	defaultBits = 128 // the least entropy of a value whose length nobody chose
)

// Complete fills the empty fields of asked from last, which may be nil, or else with the defaults.
// It changes neither argument. Errors: those of Check.
func Complete(asked, last *api.SecretRecipe) (*api.SecretRecipe, error) {
	r := &api.SecretRecipe{Alphabet: cmp.Or(asked.GetAlphabet(), last.GetAlphabet(), alphanumeric)}
	if err := checkAlphabet(r.Alphabet); err != nil {
		return nil, err
	}
	r.Length = cmp.Or(asked.GetLength(), last.GetLength(), max(DefaultLength, lengthFor(defaultBits, r.Alphabet)))
	if err := Check(r); err != nil {
		return nil, err
	}
	return r, nil
}

// Check refuses a recipe that is incomplete, too long, or whose values could be guessed. It is a
// rule of the replicated state, so other bounds need a new apply version. Errors: CodeInvalid,
// CodeTooLarge.
func Check(r *api.SecretRecipe) error {
	if err := checkAlphabet(r.GetAlphabet()); err != nil {
		return err
	}
	if r.Length > LengthMax {
		return warden.Errorf(warden.CodeTooLarge, "", "the length is %d characters; the limit is %d", r.Length, LengthMax)
	}
	if least := lengthFor(bitsMin, r.Alphabet); r.Length < least {
		return invalid(fmt.Sprintf("choose a length of at least %d for this alphabet", least),
			"a value of length %d from %d different characters could be guessed: it has fewer than %d random bits", r.Length, len(r.Alphabet), bitsMin)
	}
	return nil
}

// lengthFor returns the shortest length at which a checked alphabet yields 2^bits values. It counts
// in integers, because the logarithms of two replicas could be rounded differently.
func lengthFor(bits int, alphabet string) (length uint32) {
	size := big.NewInt(int64(len(alphabet)))
	for values := big.NewInt(1); values.BitLen() <= bits; length++ {
		values.Mul(values, size)
	}
	return length
}

// Generate returns a new value for a recipe from Complete. All values are equally likely. The
// caller wipes the value.
func Generate(r *api.SecretRecipe) []byte {
	value, size := make([]byte, r.Length), big.NewInt(int64(len(r.Alphabet)))
	for i := range value {
		n, _ := rand.Int(rand.Reader, size) // The system's reader never fails.
		value[i] = r.Alphabet[n.Int64()]
		clear(n.Bits())
	}
	return value
}

func invalid(hint, format string, args ...any) error {
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "", format, args...), hint)
}
