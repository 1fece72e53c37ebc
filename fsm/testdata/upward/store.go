package upward

type table[Row any] struct{}

func (*table[Row]) Get() {}
func (*table[Row]) Put() {}

func read[Row any](t *table[Row])  { t.Get() }
func write[Row any](t *table[Row]) { t.Put() }

func allowed(j job) bool {
	onEvent()
	jobs.Get()
	read(jobs)
	return j.steps < maxSteps
}

// Each of these lines is reported.
func forbidden(j job) {
	advance()
	_ = j.cancel
	jobs.Put()
	write(jobs)
}
