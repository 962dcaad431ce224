package describe

import (
	"reflect"
	"testing"
)

func TestSameValueOfMaps(t *testing.T) {
	type counts = map[string]int64
	for _, c := range []struct {
		a, b counts
		want bool
	}{
		{nil, counts{}, true},
		{counts{"gpu": 1}, counts{"gpu": 1}, true},
		{counts{"gpu": 1}, counts{"gpu": 2}, false},
		{counts{"gpu": 1}, nil, false},
	} {
		if got := sameValue(reflect.ValueOf(c.a), reflect.ValueOf(c.b)); got != c.want {
			t.Errorf("sameValue(%v, %v) = %t, want %t", c.a, c.b, got, c.want)
		}
	}
}
