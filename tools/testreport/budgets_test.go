package main

import (
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestBudgets(t *testing.T) {
	b := budgets{}
	if err := b.parse("# seconds\n 100.00 m/grown (units)\n100 m/slower (race)\n0.2 m/short (units)\n900 m/other turn\n"); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	b.print(&out, []cost{
		{"m/grown (units)", 150 * time.Second}, {"m/slower (race)", 125 * time.Second},
		{"m/new (units)", 20 * time.Second}, {"m/short (units)", 2 * time.Second},
	})
	const want = `cpu     used budget
cpu     150s   100s  m/grown (units)  OVER BUDGET
cpu     125s   100s  m/slower (race)
cpu      20s      -  m/new (units)
cpu       2s     0s  m/short (units)
cpu     297s   200s  total  OVER BUDGET
`
	if out.String() != want {
		t.Errorf("print() =\n%swant\n%s", &out, want)
	}
	for _, text := range []string{"12", "m/a 12"} {
		if err := b.parse(text); err == nil {
			t.Errorf("parse(%q) = nil, want an error", text)
		}
	}
	if err := load(filepath.Join(root, budgetsFile), b.parse); err != nil {
		t.Error(err)
	}
}
