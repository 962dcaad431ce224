package shares_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/internal/sensitive"
	"warden/shares"
)

var unlock = shares.Kind{Purpose: shares.Unlock, Key: autolock.UnlockKeyText}

// stored are shares 1, 3 and 5 of a key with the threshold 3. Every later version must read them.
var stored = []string{
	"WDNSHR-1-unlock-1t7r8egwzo-3-1-4ascu7jp99zy988mcgchhmc05vud45gbwc0p242crwmqqej5dw-09tjzs4",
	"WDNSHR-1-unlock-1t7r8egwzo-3-3-2ybkxrb0w4kfefrg1v3sd4zxcqunvd5s5bgowe3ayamhqr77ye-1gvkoiu",
	"WDNSHR-1-unlock-1t7r8egwzo-3-5-55m26vcm9sx13foszbi3st9v758ayjlnt9bzqx2x49j5c1s6j3-1vz73ab",
}

func reveal(b sensitive.Bytes) (text string) {
	b.Use(func(b []byte) error { text = string(b); return nil })
	return text
}

func split(t rapid.TB, kind shares.Kind, count, threshold int) (key string, texts []string, record *api.KeyShares) {
	text, all, record, err := shares.Split(kind, count, threshold)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		texts = append(texts, reveal(s.Text()))
	}
	return reveal(text), texts, record
}

// The indexes of a share's parts.
const thresholdPart, numberPart, valuePart = 4, 5, 6

// forge replaces one part of a share, and corrects the checksum.
func forge(text string, part int, value any) string {
	parts := strings.Split(text, "-")
	parts[part], parts[7] = fmt.Sprint(value), ""
	text = strings.Join(parts, "-")
	sum := sha256.Sum256([]byte("warden share checksum 1\x00" + text))
	return text + warden.Base36(sum[:4], 7)
}

func falseValue(n int) string { return warden.Base36([]byte{byte(n), 0}, 50) }

// collect adds the shares, and returns the result of the last one. No earlier one may make the key.
func collect(t rapid.TB, c *shares.Collector, texts ...string) (done *shares.Combined) {
	t.Helper()
	for i, text := range texts {
		var err error
		if done, err = c.Add([]byte(text)); err != nil || done != nil && i < len(texts)-1 {
			t.Fatalf("Add(share %d of %d) = %v, %v, want no error and no early key", i+1, len(texts), done, err)
		}
	}
	return done
}

func TestStoredSharesMakeTheirKey(t *testing.T) {
	record := &api.KeyShares{KeyId: "1t7r8egwzo", Threshold: 3, Digests: make([][]byte, 5)}
	for i, text := range stored {
		sum := sha256.Sum256([]byte("warden share digest 1\x00" + text))
		record.Digests[2*i] = sum[:]
	}
	done := collect(t, &shares.Collector{Kind: unlock, Record: record}, stored...)
	if done == nil || !slices.Equal(done.Numbers, []uint32{1, 3, 5}) {
		t.Fatalf("Add(the stored shares) = %v, want the key from shares 1, 3 and 5", done)
	}
	if key, err := autolock.ParseUnlockKey([]byte(reveal(done.Key))); err != nil || key.Recipient().KeyID() != record.KeyId {
		t.Errorf("ParseUnlockKey = %v, %v, want key %s", key, err, record.KeyId)
	}
}

// Any threshold of true shares make the key, in any order, and also after a forged share.
func TestThresholdMakesTheKey(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		count := rapid.IntRange(2, warden.SharesMax).Draw(t, "count")
		threshold := rapid.IntRange(2, count).Draw(t, "threshold")
		key, texts, record := split(t, unlock, count, threshold)
		if err := record.Check(record.KeyId); err != nil {
			t.Fatal(err)
		}
		given := rapid.Permutation(texts).Draw(t, "order")[:threshold]
		forged := rapid.IntRange(0, 1).Draw(t, "forged")
		if forged > 0 {
			text := forge(rapid.SampledFrom(texts).Draw(t, "model"), valuePart, falseValue(1))
			text = forge(text, thresholdPart, rapid.SampledFrom([]int{threshold, 2, 10}).Draw(t, "claimed"))
			given = slices.Insert(given, rapid.IntRange(0, threshold-1).Draw(t, "place"), text)
		}
		c := &shares.Collector{Kind: unlock}
		if done := collect(t, c, given...); done == nil || reveal(done.Key) != key || len(done.Numbers) != threshold || len(done.Forged) != forged {
			t.Fatalf("Add(the last share) = %v, want the key and %d forged shares", done, forged)
		}
		if held, _ := c.Progress(); len(held) > 0 {
			t.Fatalf("Progress() = %v after the key, want no shares", held)
		}
	})
}

// The threshold is a property of the values, and not only a number in the text.
func TestFewerSharesMakeNoKey(t *testing.T) {
	_, texts, _ := split(t, unlock, 5, 3)
	if done := collect(t, &shares.Collector{Kind: unlock}, forge(texts[0], thresholdPart, 2), forge(texts[1], thresholdPart, 2)); done != nil {
		t.Error("two shares made a key with the threshold 3")
	}
}

func TestRefusalsNameTheShareAndKeepTheOthers(t *testing.T) {
	_, texts, record := split(t, unlock, 3, 2)
	_, backup, _ := split(t, shares.Kind{Purpose: shares.Backup, Key: unlock.Key}, 2, 2)
	c := &shares.Collector{Kind: unlock, KeyID: record.KeyId, Record: record}
	collect(t, c, texts[0])
	for text, want := range map[string]string{
		texts[0]:      "exists: share 1 was given already",
		texts[1][:80]: "invalid: reading share 2: the share is mistyped or incomplete",
		stored[1]:     "wrong-unlock: share 3 belongs to unlock key 1t7r8egwzo",
		backup[1]:     "wrong-unlock: this is share 2 of backup key",

		forge(texts[1], valuePart, falseValue(1)):            "is forged",
		forge(texts[1], thresholdPart, 3):                    "is forged",
		forge(texts[1], numberPart, 4):                       "is forged",
		forge(texts[1], numberPart, 0):                       "mistyped",
		forge(texts[1], numberPart, 11):                      "out of range",
		forge(texts[1], thresholdPart, 1):                    "out of range",
		forge(texts[1], valuePart, fmt.Sprintf("%050d", 73)): "out of range",
		forge(texts[1], 1, 2):                                "newer version",
	} {
		if _, err := c.Add([]byte(text)); !strings.Contains(fmt.Sprintf("%s: %v", warden.CodeOf(err), err), want) || warden.HintOf(err) == "" {
			t.Errorf("Add(%s) = %v, want %q and a hint", text, err, want)
		}
	}
	if collect(t, c, texts[2]) == nil {
		t.Error("the second true share made no key")
	}
}

func TestForgedSharesAreBounded(t *testing.T) {
	c := &shares.Collector{Kind: unlock}
	for i := range 12 {
		collect(t, c, forge(stored[i%3], valuePart, falseValue(i)))
	}
	if got := shares.Describe(c.Progress()); !strings.Contains(got, "forged") {
		t.Errorf("Describe = %q, want a word about forged shares", got)
	}
	if _, err := c.Add([]byte(stored[0])); warden.CodeOf(err) != warden.CodeTooLarge {
		t.Errorf("Add(share 13) = %v, want too-large", err)
	}
}

func TestEveryTypoIsRefused(t *testing.T) {
	text := stored[0]
	for i := range text {
		typos := []string{text[:i], text[:i] + text[i+1:]}
		for _, c := range "0123456789abcdefghijklmnopqrstuvwxyz-A " {
			typos = append(typos, text[:i]+string(c)+text[i+1:], text[:i]+string(c)+text[i:])
		}
		for _, typo := range typos {
			if _, err := shares.Parse([]byte(typo)); typo != text && (warden.CodeOf(err) != warden.CodeInvalid || strings.Contains(err.Error(), text[40:50])) {
				t.Errorf("Parse(%s) = %v, want invalid, without the value", typo, err)
			}
		}
	}
}

func TestI10ShareDoesNotPrint(t *testing.T) {
	s, _ := shares.Parse([]byte(stored[0]))
	c := &shares.Collector{Kind: unlock}
	collect(t, c, stored[0])
	out, _ := json.Marshal(s)
	for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%x", "%d"} {
		out = fmt.Appendf(out, verb+verb, s, c)
	}
	text := strings.Split(stored[0], "-")[valuePart]
	value, _ := warden.ParseBase36(text, 32, 50)
	for _, secret := range []string{text, fmt.Sprintf("%x", value), fmt.Sprint(value)} {
		if strings.Contains(string(out), secret) {
			t.Errorf("the share prints as %s", secret)
		}
	}
}
