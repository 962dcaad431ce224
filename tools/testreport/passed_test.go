package main

import "testing"

func TestPassedWhole(t *testing.T) {
	results := []event{
		{Action: "pass", Package: "a", Test: "TestWhole/sub"}, {Action: "pass", Package: "a", Test: "TestWhole"},
		{Action: "skip", Package: "a", Test: "TestPart/sub/sub"}, {Action: "pass", Package: "a", Test: "TestPart/sub"},
		{Action: "pass", Package: "a", Test: "TestPart"}, {Action: "pass", Package: "b", Test: "TestPart"},
		{Action: "skip", Package: "a", Test: "TestSkipped"}, {Action: "fail", Package: "a", Test: "TestFailed"},
		{Action: "pass", Package: "b"},
	}
	if got, want := passedWhole(results), "a TestWhole\nb TestPart\n"; got != want {
		t.Errorf("passedWhole() = %q, want %q", got, want)
	}
}
