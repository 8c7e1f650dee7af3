package shop;

import org.springframework.stereotype.Service;

@Service
public class ParcelEditor extends Editor<Parcel> {}
