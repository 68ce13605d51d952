"""Fields of a link and rules for their values, shared by the engine and the provider.

The provider imports these modules at every start, so they use only the standard library.
"""
