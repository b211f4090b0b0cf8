-- The first stored form of sqlstate.Once, with the receipts of the keys "recent" and "moved". Never change it.
CREATE TABLE berth_state (identity TEXT PRIMARY KEY, epoch BIGINT NOT NULL, version BIGINT NOT NULL, value TEXT);
CREATE TABLE berth_receipts (id TEXT PRIMARY KEY, request TEXT NOT NULL, result TEXT NOT NULL, expires BIGINT NOT NULL, UNIQUE (expires, id));
INSERT INTO berth_state VALUES ('show/7', 0, 3, '{"Sold":4,"Receipts":["Bn6V9325MeOA-beuCbWV3fD13gSTm8w3V4"]}');
INSERT INTO berth_receipts VALUES ('Aa8tyhsnjzrbUV3qRIWzSw', 'NtMfV3BaXX6', '2', 32503680000);
