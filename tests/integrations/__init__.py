"""quorlock together with other libraries and programs: redis-py, web frameworks, schedulers and telemetry."""
