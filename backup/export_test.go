package backup

// Round lets tests run a round of the schedule at a time of their choice.
var Round = (*Schedule).round
