"""The routes, one module for each subject.

Begin with ``reads`` and ``writes``, which serve ``/kv/{key}``. ``web.app`` imports every module
here.
"""
