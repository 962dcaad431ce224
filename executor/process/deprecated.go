package process

import "warden/taskspec"

// PidsMax is the default limit on the processes and threads of a task with strict confinement.
//
// Deprecated: use taskspec.PidsStrict, or taskspec.Program.PidsLimit for the limit of one task.
const PidsMax = taskspec.PidsStrict
