"""Container images, compose files and the chart."""
