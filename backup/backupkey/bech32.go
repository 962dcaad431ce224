package backupkey

import (
	"bytes"
	"slices"
)

// bech32 returns data in the encoding of BIP 173, in capitals. prefix is in lower case. age takes
// the seed of a key only in this encoding, and does not export its encoder.
func bech32(prefix string, data []byte) []byte {
	const alphabet, checksumSize = "QPZRY9X8GF2TVDW0S3JN54KHCE6MUA7L", 6
	digits := make([]byte, (8*len(data)+4)/5+checksumSize) // of five bits each
	defer clear(digits)
	for bit := range 8 * len(data) {
		digits[bit/5] |= (data[bit/8] >> (7 - bit%8) & 1) << (4 - bit%5)
	}
	var high, low []byte
	for _, c := range []byte(prefix) {
		high, low = append(high, c>>5), append(low, c&31)
	}
	sum := polymod(polymod(1, slices.Concat(high, []byte{0}, low)), digits) ^ 1
	for i := range checksumSize {
		digits[len(digits)-1-i] = byte(sum >> (5 * i) & 31)
	}
	for i, digit := range digits {
		digits[i] = alphabet[digit]
	}
	return slices.Concat(bytes.ToUpper([]byte(prefix+"1")), digits)
}

// polymod continues the checksum sum over the digits.
func polymod(sum uint32, digits []byte) uint32 {
	for _, digit := range digits {
		top := sum >> 25
		sum = sum&0x1ffffff<<5 ^ uint32(digit)
		for i, generator := range [...]uint32{0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3} {
			sum ^= generator * (top >> i & 1)
		}
	}
	return sum
}
