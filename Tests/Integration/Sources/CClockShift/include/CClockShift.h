// Nothing to call: see CClockShift.c.
