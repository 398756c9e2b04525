CREATE TABLE account (balance integer NOT NULL);
INSERT INTO account VALUES (0);
CREATE TABLE deposits (token bigint PRIMARY KEY);
CALL conch_fence_protect('account', 'account');
