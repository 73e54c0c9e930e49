//! Collection while the pod of Logmesh is replaced.
