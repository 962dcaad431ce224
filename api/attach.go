package api

import "time"

// ClientWait is how long a node holds back the program of a task with AwaitClient, counted from the
// moment when the task's image is ready.
const ClientWait = time.Minute
