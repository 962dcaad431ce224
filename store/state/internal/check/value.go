package check

import (
	"cmp"

	"warden"
	"warden/api"
)

const (
	wrappedKeyMax   = 4 << 10 // bytes of a sealed data key
	sealOverheadMax = 4 << 10 // bytes that sealing adds to a value
)

// Value checks the value of a version of a secret or config.
func Value(v *api.SecretVersion) error {
	if v.GetConfig() {
		if v.GetSizeBytes() != uint64(len(v.GetData())) || len(v.GetCiphertext())+len(v.GetWrappedKey()) > 0 || v.GetKeysetGeneration() != 0 {
			return invalid("a config must have an unsealed value and a size that matches the value")
		}
		return Bytes("the value", v.GetData(), warden.ConfigBytesMax)
	}
	if v.GetSizeBytes() > warden.SecretBytesMax {
		return warden.Errorf(warden.CodeTooLarge, "", "the value has %d bytes; the limit is %d", v.GetSizeBytes(), warden.SecretBytesMax)
	}
	if v.GetKeysetGeneration() == 0 {
		return invalid("generations start at 1")
	}
	return cmp.Or(
		Bytes("the sealed value", v.GetCiphertext(), warden.SecretBytesMax+sealOverheadMax),
		Bytes("the sealed data key", v.GetWrappedKey(), wrappedKeyMax))
}
