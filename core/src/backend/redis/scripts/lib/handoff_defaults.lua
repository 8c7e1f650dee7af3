-- A client omits these arguments if it has the default claim_window and prefix.
window_ms, prefix = window_ms or DEFAULT_WINDOW_MS, prefix or DEFAULT_PREFIX
