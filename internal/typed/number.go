package typed

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"

	"github.com/docker/go-units"

	"warden/internal/lazy"
)

var (
	// A long exponent would take the exact arithmetic a long time.
	decimal = lazy.Regexp(`^[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d{1,2})?$`)
	// grouped matches a number whose dot separates thousands in many countries, and its unit.
	grouped = lazy.Regexp(`^([1-9]\d{0,2}\.\d{3}) ?([a-z]*)$`)

	errTooLarge = errors.New("the number is too large")
)

// numberMax bounds the characters of a number.
const numberMax = 100

// scaled returns a decimal number times factor, or nil if the text is no such number.
func scaled(number string, factor int64) *big.Rat {
	if len(number) > numberMax || !decimal().MatchString(number) {
		return nil
	}
	r, _ := new(big.Rat).SetString(number)
	return r.Mul(r, big.NewRat(factor, 1))
}

func truncated(r *big.Rat) *big.Int { return new(big.Int).Quo(r.Num(), r.Denom()) }

type integer interface {
	int | int32 | int64 | uint16 | uint32 | uint64
}

// Count parses a whole decimal number that fits T, such as "12", "2.0", "1e3" or "1k". It refuses
// "1.000", which may mean a thousand.
func Count[T integer](text string) (T, error) {
	if CountDoubt(text) != nil {
		return 0, errors.New("want a whole number without a separator of thousands")
	}
	return DottedCount[T](text)
}

// DottedCount is like Count, but reads "1.000" as 1. It is for the settings in which a release has
// accepted that text. The caller warns with CountDoubt.
func DottedCount[T integer](text string) (T, error) {
	// A stack file can expand to 100,000 ports, so a plain number must not allocate.
	if n, err := strconv.ParseUint(text, 10, 31); err == nil && uint64(T(n)) == n {
		return T(n), nil
	}
	r := scaled(lower(text), 1)
	if thousands, ok := strings.CutSuffix(lower(text), "k"); ok {
		r = scaled(thousands, 1000)
	}
	whole, unsigned := r != nil && r.IsInt(), ^T(0) > 0
	switch {
	case unsigned && (!whole || r.Sign() < 0):
		return 0, errors.New("want a whole number, 0 or more")
	case !whole:
		return 0, errors.New("want a whole number")
	}
	n := T(r.Num().Int64())
	if unsigned {
		n = T(r.Num().Uint64())
	}
	if fmt.Sprint(n) != r.Num().String() {
		return 0, errTooLarge
	}
	return n, nil
}

// PlainCounts writes the counts of KEY=COUNT[:COUNT] as plain digits, which is the only spelling
// that the checks of ulimits, generic resources and MTUs know. Those checks report the mistakes.
func PlainCounts(text string) string {
	key, value, ok := strings.Cut(Tidy(text), "=")
	if !ok {
		return key
	}
	counts := strings.Split(value, ":")
	for i, count := range counts {
		if n, err := Count[int64](count); err == nil {
			counts[i] = strconv.FormatInt(n, 10)
		}
	}
	return key + "=" + strings.Join(counts, ":")
}

// CountDoubt doubts a number whose dot looks like a separator of thousands.
func CountDoubt(text string) *Doubt {
	if !strings.Contains(text, ".") {
		return nil
	}
	m := grouped().FindStringSubmatch(lower(text))
	if m == nil {
		return nil
	}
	number := strings.TrimSuffix(strings.TrimRight(m[1], "0"), ".")
	return &Doubt{"is read as " + number + m[2], "a dot starts the decimals", "write thousands without a separator"}
}

// Ratio parses a number from 0 to 1, or a percentage such as "25%".
func Ratio(text string) (float64, error) {
	number, percent := strings.CutSuffix(Tidy(text), "%")
	f, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if percent {
		f /= 100
	}
	if err != nil || !(f >= 0 && f <= 1) {
		return 0, errors.New(`want a number from 0 to 1, such as "0.2" or "20%"`)
	}
	return f, nil
}

// CPUs parses a number of processors such as "1.5", "1/2" or "500m", and returns billionths.
func CPUs(text string) (int64, error) {
	bad := errors.New(`want a number of processors such as "2", "0.5" or "500m", with at most 9 decimals`)
	factor := int64(1e9)
	number, milli := strings.CutSuffix(Tidy(text), "m") // In Kubernetes, "M" is a million.
	if milli {
		number, factor = strings.TrimSpace(number), 1e6
	}
	if i := strings.IndexAny(number, "eEpP"); len(number) > numberMax || i >= 0 && len(number)-i > 4 {
		return 0, bad
	}
	r, ok := new(big.Rat).SetString(number) // The docker command takes the same spellings.
	if !ok || r.Sign() < 0 || !r.Mul(r, big.NewRat(factor, 1)).IsInt() || !r.Num().IsInt64() {
		return 0, bad
	}
	return r.Num().Int64(), nil
}

// CPUsDoubt doubts the processors of one task if they look like thousandths without their unit.
func CPUsDoubt(text string) *Doubt {
	if strings.HasSuffix(Tidy(text), "m") {
		return CountDoubt(text)
	}
	if n, _ := CPUs(text); n >= 100e9 && n%50e9 == 0 {
		return &Doubt{fmt.Sprintf("is read as %d whole processors", n/1e9), "it has no unit", "for thousandths, add m, as in 500m"}
	}
	return nil
}

// Size parses bytes, with an optional unit such as k, MB, Gi or TiB. As in Docker, all units are
// powers of 1024, and a fraction of a byte is dropped.
func Size(text string) (int64, error) { return size(text, units.RAMInBytes) }

// LogSize is like Size, but counts in powers of 1000, as Docker's log drivers do. Only Kubernetes'
// units, such as Mi, remain powers of 1024.
func LogSize(text string) (int64, error) { return size(text, units.FromHumanSize) }

func size(text string, parse func(string) (int64, error)) (int64, error) {
	if text = lower(text); strings.HasSuffix(text, "i") {
		text, parse = text+"b", units.RAMInBytes
	}
	// The library's result for an overflow or for "nan" depends on the processor.
	n, err := parse(text)
	if err != nil || n < 0 || n == math.MaxInt64 || strings.Contains(text, "nan") {
		return 0, errors.New(`want a size such as "512m", "1.5g" or "64Gi"`)
	}
	return n, nil
}

// MemoryDoubt doubts an amount of memory that has no unit and is too small for a program.
func MemoryDoubt(text string) *Doubt { return sizeDoubt(text, 4<<20) }

// SizeDoubt is like MemoryDoubt for files, which may well be smaller.
func SizeDoubt(text string) *Doubt { return sizeDoubt(text, 10_000) }

func sizeDoubt(text string, usual int64) *Doubt {
	text = lower(text)
	if r := scaled(text, 1); r != nil && r.Sign() > 0 && r.Cmp(big.NewRat(usual, 1)) < 0 {
		return &Doubt{fmt.Sprintf("is read as %d bytes", truncated(r)), "it has no unit", "add a unit such as m or g, or b for bytes"}
	}
	// 1.125g is a usual size.
	if strings.ContainsAny(text, "gtp") && !strings.Contains(text, ".000") {
		return nil
	}
	return CountDoubt(text)
}
