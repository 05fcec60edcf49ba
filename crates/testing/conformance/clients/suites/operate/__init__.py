"""The admin API, the manual's guides and the model of an operator."""
