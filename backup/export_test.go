package backup

// Pass lets tests run a pass of the schedule at a time of their choice.
var Pass = (*Schedule).pass
