package main

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
)

// budgets has the recorded processor time of each account. It is the content of test/budgets.txt.
type budgets map[string]time.Duration

func (b budgets) parse(text string) error {
	for line, words := range rows(text) {
		seconds, err := strconv.ParseFloat(words[0], 64)
		if err != nil || len(words) < 2 {
			return fmt.Errorf("line %d: want seconds and the name of a program", line)
		}
		b[strings.Join(words[1:], " ")] = time.Duration(seconds * float64(time.Second))
	}
	return nil
}

// isWellOver reports whether a time exceeds its budget by more than chance explains. The speed of a
// virtual machine differs by a quarter from day to day, and short times differ more.
func isWellOver(used, budget time.Duration) bool { return used > budget+budget/3+5*time.Second }

// print prints each cost beside its budget, and then the total. The budget of the total is the sum
// for the programs that ran, so it follows the turn.
func (b budgets) print(out io.Writer, costs []cost) {
	line := func(c cost, budget time.Duration, isRecorded bool) {
		shown, mark := "-", ""
		if isRecorded {
			shown = fmt.Sprintf("%.0fs", budget.Seconds())
		}
		if isRecorded && isWellOver(c.used, budget) {
			mark = "  OVER BUDGET"
		}
		fmt.Fprintf(out, "cpu   %5.0fs %6s  %s%s\n", c.used.Seconds(), shown, c.name, mark)
	}
	fmt.Fprintf(out, "cpu   %6s %6s\n", "used", "budget")
	var used, allowed time.Duration
	for _, c := range costs {
		budget, isRecorded := b[c.name]
		line(c, budget, isRecorded)
		used, allowed = used+c.used, allowed+budget
	}
	line(cost{"total", used}, allowed, allowed > 0)
}
