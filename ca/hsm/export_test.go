package hsm

// Run lets tests choose the timeout.
var Run = run
