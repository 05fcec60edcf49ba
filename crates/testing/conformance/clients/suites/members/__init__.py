"""The verdict on each request member of the models of botocore."""
