package upward

const maxSteps = 1

type job struct{ steps int }

var jobs = new(table[job])

func (job) cancel() {}

func advance() { write(jobs) }
