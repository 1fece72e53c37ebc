package forbidden

func boot() { start() }
