// Keeps the session in IndexedDB, which is the only storage that can hold keys that scripts cannot read.

/** @import { Session } from "./session.js" */

const STORE = "session";
const KEY = "current";

/**
 * Runs one request in its own transaction, and returns its result once the transaction has committed.
 * @template Result
 * @param {(store: IDBObjectStore) => IDBRequest<Result>} use
 * @returns {Promise<Result>}
 */
function transact(use) {
  return new Promise((resolve, reject) => {
    const opening = indexedDB.open("concord-console", 1);
    const fail = () => reject(new Error("The browser does not allow this site to store the session."));
    opening.onerror = fail;
    opening.onupgradeneeded = () => opening.result.createObjectStore(STORE);
    opening.onsuccess = () => {
      const transaction = opening.result.transaction(STORE, "readwrite");
      const request = use(transaction.objectStore(STORE));
      transaction.oncomplete = () => resolve(request.result);
      transaction.onabort = fail;
      opening.result.close();
    };
  });
}

/** @returns {Promise<Session | undefined>} */
export function readSession() {
  return transact((store) => store.get(KEY));
}

/** @param {Session} session */
export function writeSession(session) {
  return transact((store) => store.put(session, KEY));
}

export function deleteSession() {
  return transact((store) => store.delete(KEY));
}
