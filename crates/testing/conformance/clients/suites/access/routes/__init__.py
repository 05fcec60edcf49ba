"""Every route to data, crossed with every guard."""
