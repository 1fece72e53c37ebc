package upward

func onEvent() { advance() }
