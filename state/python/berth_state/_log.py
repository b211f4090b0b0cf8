"""The package's log. Unless the application sets up logging, Python prints it on stderr.

Warnings go here too, because warnings.warn stops a program that turns warnings into errors.
"""

import logging

logger = logging.getLogger("berth_state")
