"""The actions and variants of the rows for deadlines. deadlines.js has the same names."""

from session import Action, Variant

ACTIONS: dict[str, Action] = {}

VARIANTS: dict[str, Variant] = {}
