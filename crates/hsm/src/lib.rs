//! Access to HSMs through PKCS#11.
