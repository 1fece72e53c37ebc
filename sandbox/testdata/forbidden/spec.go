package forbidden

func validate() {
	if started == 0 {
		start()
	}
}
